//! The released public items of `seedlog-core`.

items! {
    seedlog_core { schema with_apis }
    seedlog_core::api { AbortedTransaction Acl ActiveProducer AddRaftVoterRequest AddRaftVoterResponse AddedPartition
        AlterConfigsRequest AlterConfigsResponse AlterPartitionReassignmentsRequest AlterPartitionReassignmentsResponse
        AlterReplicaLogDirsRequest AlterReplicaLogDirsResponse ApiRange ApiVersionsRequest ApiVersionsResponse Assigned
        Assignment CLUSTER_METADATA Client ConfigChange ConfigChanges ConfigQuery ConfigReplacement ConfigResource
        ConfigSynonym ConsumerGroupDescribeRequest ConsumerGroupDescribeResponse ConsumerGroupHeartbeatRequest
        ConsumerGroupHeartbeatResponse Coordinator CreatePartitionsRequest CreatePartitionsResponse CreateTopicsRequest
        CreateTopicsResponse Credential CurrentLeader Cursor DeleteGroupsRequest DeleteGroupsResponse
        DeleteRecordsRequest DeleteRecordsResponse DeleteTopicsRequest DeleteTopicsResponse DescribeAclsRequest
        DescribeAclsResponse DescribeClientQuotasRequest DescribeClientQuotasResponse DescribeClusterRequest
        DescribeClusterResponse DescribeConfigsRequest DescribeConfigsResponse DescribeGroupsRequest
        DescribeGroupsResponse DescribeLogDirsRequest DescribeLogDirsResponse DescribeProducersRequest
        DescribeProducersResponse DescribeQuorumRequest DescribeQuorumResponse DescribeTopicPartitionsRequest
        DescribeTopicPartitionsResponse DescribeUserScramCredentialsRequest DescribeUserScramCredentialsResponse
        DescribedAssignment DescribedBroker DescribedConfig DescribedConsumer DescribedConsumerGroup DescribedGroup
        DescribedMember DescribedPartition DescribedPartitions DescribedQuorum DescribedTopic DescribedUser
        DivergingEpoch ELECTION_PREFERRED ELECTION_UNCLEAN EffectiveConfig ElectLeadersRequest ElectLeadersResponse
        Endpoint EpochEnd EpochQuery FeatureUpdate FeatureUpdated FetchRequest FetchResponse FinalizedFeature
        FindCoordinatorRequest FindCoordinatorResponse ForgottenTopic GroupDeleted GroupOffsetQuery GroupOffsets
        GuardedResource HeartbeatRequest HeartbeatResponse IncrementalAlterConfigsRequest
        IncrementalAlterConfigsResponse InitProducerIdRequest InitProducerIdResponse JoinGroupRequest JoinGroupResponse
        JoinedMember LEAVES LEAVES_FOR_NOW LeaveGroupRequest LeaveGroupResponse LeavingMember ListConfigResourcesRequest
        ListConfigResourcesResponse ListGroupsRequest ListGroupsResponse ListOffsetsRequest ListOffsetsResponse
        ListPartitionReassignmentsRequest ListPartitionReassignmentsResponse ListedGroup ListedPartitions Listener
        LogDir LogDirTarget MemberAssignment MemberLeft MetadataRequest MetadataResponse Named NewConfig NewLogStart
        NewTopic OPERATIONS_OMITTED OPERATION_APPEND OPERATION_DELETE OPERATION_SET OPERATION_SUBTRACT
        OffsetCommitRequest OffsetCommitResponse OffsetDeleteRequest OffsetDeleteResponse OffsetFetchRequest
        OffsetFetchResponse OffsetForLeaderEpochRequest OffsetForLeaderEpochResponse PartitionCommit PartitionCommitted
        PartitionElected PartitionFetch PartitionFetched PartitionIndex PartitionMetadata PartitionOffset
        PartitionOffsetQuery PartitionOutcome PartitionProduce PartitionProduced PartitionProducers PartitionReassigned
        PartitionSize PartitionTarget PartitionsById PerTopic ProduceRequest ProduceResponse Protocol QuorumNode
        QuorumPartition QuorumReplica QuorumTopic Quota QuotaEntity QuotaEntry QuotaFilter RESOURCE_BROKER
        RESOURCE_CLIENT_METRICS RESOURCE_GROUP RESOURCE_LOGGER RESOURCE_TOPIC Reassignment RecordError RecordsDeleted
        RemoveRaftVoterRequest RemoveRaftVoterResponse ReplicaState Request ResourceAltered ResourceConfigs Response
        SOURCE_BROKER SOURCE_CLUSTER SOURCE_DEFAULT SOURCE_GROUP SOURCE_STATIC SOURCE_TOPIC SaslAuthenticateRequest
        SaslAuthenticateResponse SaslHandshakeRequest SaslHandshakeResponse SizeQuery SupportedFeature SyncGroupRequest
        SyncGroupResponse TopicCommit TopicCommitted TopicCreated TopicDeleted TopicElected TopicElections
        TopicEpochEnds TopicEpochQuery TopicFetch TopicFetched TopicGrown TopicGrowth TopicIndexes TopicLogDirOutcomes
        TopicLogDirTarget TopicLogStarts TopicMetadata TopicOffsetDelete TopicOffsetQuery TopicOffsets TopicOutcomes
        TopicProduce TopicProduced TopicProducers TopicQuorums TopicReassigned TopicReassignments TopicRecordsDeleted
        TopicRef TopicSizes TopicTargets TopicToDelete UNFIT UnregisterBrokerRequest UnregisterBrokerResponse
        UpdateFeaturesRequest UpdateFeaturesResponse WantedTopic }
    seedlog_core::api::table { APIS API_VERSIONS Api ApiRequest CORE_APIS FETCH PRODUCE Request Response find }
    seedlog_core::batch { ATTRIBUTE_COMPRESSION ATTRIBUTE_CONTROL ATTRIBUTE_DELETE_HORIZON ATTRIBUTE_LOG_APPEND_TIME
        ATTRIBUTE_TRANSACTIONAL BatchError BatchHeader BatchSpec CRC_START Checked Compression HEAD_LEN Headers
        NAMED_MAX RawRecord RecordRules Stamp Tally build_batch build_nullable check_records complete crc_holds
        crc_over_records get_varint header_alone narrow parse_header place put_varint sequence_after take_record verify
        with_records }
    seedlog_core::codec { Element Field Form Malformed NEVER Nullable OWN_TAG Reader Source Type Wire Writer }
    seedlog_core::config { ClientListener Config DEFAULT_LISTENER Knobs LISTENERS_SINCE Setting Settings TopicDefaults
        check_batch_size number }
    seedlog_core::contract { Answer Appetite Aside Ask CloseReason Effects Halt Input NeighbourMessage Note
        PartitionRequest PartitionResult }
    seedlog_core::contract::peer { Address AlterIsr AppendAge Continuation Copied CopyWanted Datagram Forwarded
        HighWatermark HighWatermarks IsrChange LeaderWatermark Leaving LogPosition PeerMessage Progress Pull Pulled
        QUORUM_SHARD Registered Registration Status VoterSet }
    seedlog_core::decoders { Script TARGETS Target block_headers decompression frames journal manifest metadata records
        recovery recovery_of rows }
    seedlog_core::disk { DiskDone DiskError DiskOp DiskRequest DiskResult Path }
    seedlog_core::error_code { ErrorCode }
    seedlog_core::group { Change Groups Record partition_of }
    seedlog_core::group::embedded { Assignment CONSUMER PartitionsByName Subscription read write }
    seedlog_core::ids { CallId ConnId NodeId OpId PartitionId ShardId Uuid WorkId }
    seedlog_core::ledger { Context Decision Event Ledger Ledgers Proposal Reads Ticket }
    seedlog_core::limits { Limits PRODUCERS_MAX }
    seedlog_core::log { Admitted Ages AppendError Appended Cleaning ColdRead Committed Found IndexEntry Job Log Looked
        OffsetRange PRODUCER_WINDOW Page Place Position Prefix Producer Producers ReadPlan Refused Retention SET_ASIDE
        Segment SegmentName TailBatch Verdict Walk admit_checked is_compressed is_transactional is_zstd unfit_at_sight }
    seedlog_core::log::checkpoint { CHECKPOINT_HEADER Entry Manifest Tombstone }
    seedlog_core::log::frame { Fact Frame METADATA_DIR OFFSET_MAX TOPICS batch_pieces checksum is_folder may_be_extent
        seal }
    seedlog_core::log::journal { BLOCK_HEADER BLOCK_MAGIC BlockHeader BlockPlace BlockSpec Extent FILE_HEADER FILE_MAGIC
        FILE_PRELUDE FIRST_PAGE FORMAT_VERSION Owner PAGE Proof Ring file_header pages_for }
    seedlog_core::log::pieces { Pieces }
    seedlog_core::log::recovery { Payload Recovered Recovery RecoveryKnobs recover }
    seedlog_core::log::rows { Owner ROW_LEN Row decode_rows }
    seedlog_core::metadata { ADDED_MAX ConfigEntry ConfigsRecord ControllerRecord DATA_LOSS DataLoss Decision
        DeletedEpochRecord FEATURE GroupConfig Image LEVEL LISTED_CONFIGS LevelRecord METADATA MemberRecord
        OFFSETS_TOPIC PartitionState PartitionsRecord ProducerIdsRecord Record RegisterBrokerRecord RemoveTopicRecord
        Space ThrottleKeys Topic TopicConfig TopicRecord UnregisterRecord broker_name_of decide decide_name
        decode_records encode_records fold_name partitions_max shard_of }
    seedlog_core::partition { CommitRule Leadership Outcome Replica Waiters Watermark }
    seedlog_core::pools { LANES Pool Pools }
    seedlog_core::seed { Key Seed Stream }
    seedlog_core::shard { LOCAL_STORE OTHER_VOTERS Shard lone_local_store shards_to_run }
    seedlog_core::storage { Appended Appending Released Storage shards_to_run }
    seedlog_core::time { Instant Now }
    seedlog_core::turn { Turn }
    seedlog_core::work { BadCompression Filter PLAIN_BATCH_MAX PLAIN_LOGGED_MAX Weight WorkJob WorkRequest WorkResult
        compress plain run }
    seedlog_core::work::keys { ENTRY_BYTES KeyMap Run lasts merge }
}

methods! {
    seedlog_core::api::DescribeConfigsResponse { write_with_inherited }
    seedlog_core::api::DescribeQuorumRequest { answer of_metadata }
    seedlog_core::api::FeatureUpdate { may_lower }
    seedlog_core::api::FetchRequest { ANY_REPLICA is_from_replica }
    seedlog_core::api::MetadataRequest { is_by_id }
    seedlog_core::api::NewConfig { new }
    seedlog_core::api::PartitionFetched { bytes failed redirects }
    seedlog_core::api::PartitionOffset { none }
    seedlog_core::api::PartitionOffsetQuery { UNSUPPORTED }
    seedlog_core::api::Request { api empty heap_bytes outcome read write }
    seedlog_core::api::Response { empty held_bytes read write }
    seedlog_core::api::TopicMetadata { name }
    seedlog_core::api::TopicRef { name_and_id }
    seedlog_core::api::WantedTopic { name }
    seedlog_core::api::table::Api { form }
    seedlog_core::api::table::Request { api empty heap_bytes outcome read write }
    seedlog_core::api::table::Response { empty held_bytes read write }
    seedlog_core::batch::BatchHeader { has_producer last_offset last_sequence next_offset }
    seedlog_core::batch::BatchSpec { plain }
    seedlog_core::batch::Compression { DEFAULT }
    seedlog_core::batch::RecordRules { NEVER NONE }
    seedlog_core::batch::Tally { done new note take wants_more }
    seedlog_core::codec::Field { implied_since is_in is_in_line is_tagged kafka new nullable_since since tag tag_in
        tags_rise until }
    seedlog_core::codec::Reader { items new remaining skip_tagged switch version with_items }
    seedlog_core::codec::Type { smallest }
    seedlog_core::codec::Writer { finish into_bytes new switch tagged version }
    seedlog_core::config::Config { batch_bytes_max is_alone is_quorum is_wanted quorum shard_name topic_bytes_max }
    seedlog_core::config::Knobs { has }
    seedlog_core::config::Settings { DEFAULT fault list with }
    seedlog_core::config::TopicDefaults { LIST NONE cluster_configs message_max_bytes replication_factor with }
    seedlog_core::contract::Appetite { of }
    seedlog_core::contract::CloseReason { is_graceful }
    seedlog_core::contract::Effects { clear }
    seedlog_core::contract::PartitionRequest { failed needs_leader }
    seedlog_core::contract::PartitionResult { error }
    seedlog_core::contract::peer::Datagram { is_bulk read receiver write }
    seedlog_core::contract::peer::VoterSet { is_foreign }
    seedlog_core::decoders::Script { all byte is_over new number signed take }
    seedlog_core::disk::DiskRequest { is_write_through }
    seedlog_core::error_code::ErrorCode { code from_code name }
    seedlog_core::group::Groups { all apply bytes get }
    seedlog_core::group::Record { decode encode }
    seedlog_core::ids::NodeId { NONE }
    seedlog_core::ids::Uuid { ZERO is_zero to_base64 }
    seedlog_core::limits::Limits { DEFAULT for_shards items_in list }
    seedlog_core::log::Admitted { head own }
    seedlog_core::log::AppendError { of_log of_request }
    seedlog_core::log::ColdRead { expected_bytes file first_alone range request row_bytes }
    seedlog_core::log::Log { admit adopt_manifest advance_job append append_replicated begin_look begin_sync
        begin_write_behind begins_in below check checkpoint checkpoint_file cleaned_by_all cleaned_to cleaning cluster
        committed committed_end config counted_end dir diverging durable_end empty end end_a_page end_future epoch_end
        epochs fault faulty file_of frame gone has has_unproved_swap id inside_whole inspect is_cold is_idle
        is_in_doubt_from is_listed_by is_pinned is_unused is_writing_through job job_done job_failed job_number knobs
        last_epoch listed listed_batches lists loaded_rows look_on made_durable manifest manifest_bytes
        may_have_overtaken must_sync note_committed note_producer_early oldest_seq open opted_out_below
        overflows_segment passed pending_start position producers recompression record_rules refusals refuse replay
        retention rows_loaded rows_path rows_read_at seen segment_at segment_path segments since size stable_end start
        start_at suspected swaps tail tail_bytes tail_seq tail_start through_bytes through_end to_drop unlisted_seq
        verified_batches written_behind_at }
    seedlog_core::log::OffsetRange { at }
    seedlog_core::log::Page { count range }
    seedlog_core::log::Prefix { fetch follows follows_rows hidden_bytes locate_time locate_youngest read skip_empty }
    seedlog_core::log::Producer { record }
    seedlog_core::log::Producers { described expire has_wrapped is_beyond_deleted judge knows overlaps record remembered
        stored }
    seedlog_core::log::Refused { count forget forget_oldest grow_old has_before is_empty is_first note }
    seedlog_core::log::Retention { again_by }
    seedlog_core::log::Segment { add empty name pages_from }
    seedlog_core::log::SegmentName { at of_file }
    seedlog_core::log::Walk { new next_read offset read_done skip_to }
    seedlog_core::log::checkpoint::Entry { encode read }
    seedlog_core::log::frame::Frame { encode read }
    seedlog_core::log::journal::BlockHeader { decode encode link pages }
    seedlog_core::log::journal::Ring { at_most can_grow capacity durable_seq end_future free_pages fresh grown id leaves
        live next_block next_page next_seq release room_for runs synced written_ms }
    seedlog_core::log::pieces::Pieces { page push size slices }
    seedlog_core::log::recovery::Payload { frames }
    seedlog_core::log::recovery::Recovered { frames }
    seedlog_core::log::rows::Owner { of }
    seedlog_core::log::rows::Row { encode }
    seedlog_core::metadata::ConfigEntry { bytes }
    seedlog_core::metadata::GroupConfig { of }
    seedlog_core::metadata::Image { NONE apply broker_configs broker_ids brokers cluster_configs controller
        default_replicas deleted_epoch fault folded group_configs level members named names next_producer_id offset
        partition partitions records resolve topic_bytes topic_of topics unfenced }
    seedlog_core::metadata::PartitionState { added_replicas alone final_replicas former_replicas }
    seedlog_core::metadata::PartitionsRecord { end }
    seedlog_core::metadata::Record { level }
    seedlog_core::metadata::ThrottleKeys { BOTH FOLLOWER LEADER }
    seedlog_core::metadata::Topic { configs effective has min_isr name partitions ranges states }
    seedlog_core::metadata::TopicConfig { opts_out_of_syncing retention set set_new }
    seedlog_core::partition::Leadership { of_one_voter }
    seedlog_core::partition::Replica { check committed counted epoch_start high_watermark is_follower is_quarantined
        is_under_min_isr leader_epoch leads_others log may_be_behind new watermark }
    seedlog_core::partition::Watermark { NONE }
    seedlog_core::pools::Pool { give has_room held holding is_pressed new of_answers of_requests room spare take }
    seedlog_core::pools::Pools { answers new }
    seedlog_core::seed::Seed { stream }
    seedlog_core::seed::Stream { number split uuid }
    seedlog_core::shard::Shard { appetite boot boot_with_listeners check check_sample check_turn config connections
        durable_groups durable_metadata handle has_recovered image is_ready metadata_replica next_deadline pools
        replicas settle stage_name unrest voters waits_for_room waits_in_vain }
    seedlog_core::storage::Storage { admin_room append_decided append_own append_replicated arrives batch_must_wait
        begin begin_epoch begin_journal begin_rehoming busy check check_index check_sample disk_done end follow halt
        has_changed has_enough_staged has_room_for has_room_to_truncate heard host host_metadata is_at_rest is_faulty
        is_halted is_leaving is_own is_ready is_unfit lack_copy lead leave leave_next may_be_repaired metadata_ends
        moved must_wait new next_deadline next_released note_misdirected note_range note_unless_led produce refuse
        removal_arrives replica replica_mut replicas resign restart_at rows settle stage_log_start stage_name stop
        take_changed take_copy tell_applied truncate unlink_leftovers wanted_copy work_done writing }
    seedlog_core::time::Instant { millis_since minus_millis plus_millis }
    seedlog_core::turn::Turn { disk has_bug has_lease has_metadata not_hosted send tell tell_all }
    seedlog_core::work::Weight { plain_max }
    seedlog_core::work::keys::KeyMap { entry span }
}

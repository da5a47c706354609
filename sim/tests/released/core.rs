//! The released public items of `seedlog-core`.

items! {
    seedlog_core { schema with_apis }
    seedlog_core::api { ACL_ANY ACL_MATCH AbortedTransaction AcknowledgeType AcknowledgementBatch Acl AclBinding
        AclCreated AclDeleted AclFilter AclOperation AclPatternType AclPermission AclResourceType AclsDeleted
        AcquiredRecords ActiveProducer AddOffsetsToTxnRequest AddOffsetsToTxnResponse AddPartitionsToTxnRequest
        AddPartitionsToTxnResponse AddRaftVoterRequest AddRaftVoterResponse AddedPartition AlterClientQuotasRequest
        AlterClientQuotasResponse AlterConfigsRequest AlterConfigsResponse AlterPartitionReassignmentsRequest
        AlterPartitionReassignmentsResponse AlterReplicaLogDirsRequest AlterReplicaLogDirsResponse
        AlterShareGroupOffsetsRequest AlterShareGroupOffsetsResponse AlterUserScramCredentialsRequest
        AlterUserScramCredentialsResponse ApiRange ApiVersionsRequest ApiVersionsResponse Assigned Assignment
        BOOTSTRAP_ONCE BOOTSTRAP_RESET CLUSTER_METADATA CLUSTER_RESOURCE Client ConfigChange ConfigChanges ConfigQuery
        ConfigReplacement ConfigResource ConfigSynonym ConsumerGroupDescribeRequest ConsumerGroupDescribeResponse
        ConsumerGroupHeartbeatRequest ConsumerGroupHeartbeatResponse Coordinator CreateAclsRequest CreateAclsResponse
        CreatePartitionsRequest CreatePartitionsResponse CreateTopicsRequest CreateTopicsResponse Credential
        CredentialDeletion CredentialUpsertion CurrentLeader Cursor DeleteAclsRequest DeleteAclsResponse
        DeleteGroupsRequest DeleteGroupsResponse DeleteRecordsRequest DeleteRecordsResponse
        DeleteShareGroupOffsetsRequest DeleteShareGroupOffsetsResponse DeleteTopicsRequest DeleteTopicsResponse
        DescribeAclsRequest DescribeAclsResponse DescribeClientQuotasRequest DescribeClientQuotasResponse
        DescribeClusterRequest DescribeClusterResponse DescribeConfigsRequest DescribeConfigsResponse
        DescribeGroupsRequest DescribeGroupsResponse DescribeLogDirsRequest DescribeLogDirsResponse
        DescribeProducersRequest DescribeProducersResponse DescribeQuorumRequest DescribeQuorumResponse
        DescribeShareGroupOffsetsRequest DescribeShareGroupOffsetsResponse DescribeTopicPartitionsRequest
        DescribeTopicPartitionsResponse DescribeTransactionsRequest DescribeTransactionsResponse
        DescribeUserScramCredentialsRequest DescribeUserScramCredentialsResponse DescribedAssignment DescribedBroker
        DescribedConfig DescribedConsumer DescribedConsumerGroup DescribedGroup DescribedMember DescribedPartition
        DescribedPartitions DescribedQuorum DescribedShareGroup DescribedShareMember DescribedTopic DescribedTransaction
        DescribedTxnTopic DescribedUser DivergingEpoch ELECTION_PREFERRED ELECTION_UNCLEAN ENTITY_CLIENT_ID ENTITY_IP
        ENTITY_USER EffectiveConfig ElectLeadersRequest ElectLeadersResponse EndTxnRequest EndTxnResponse Endpoint
        EpochEnd EpochQuery FeatureUpdate FeatureUpdated FetchRequest FetchResponse FinalizedFeature
        FindCoordinatorRequest FindCoordinatorResponse ForgottenTopic GroupDeleted GroupOffsetQuery GroupOffsets
        GuardedResource HeartbeatRequest HeartbeatResponse IncrementalAlterConfigsRequest
        IncrementalAlterConfigsResponse InitProducerIdRequest InitProducerIdResponse JoinGroupRequest JoinGroupResponse
        JoinedMember LEAVES LEAVES_FOR_NOW LeaveGroupRequest LeaveGroupResponse LeavingMember ListConfigResourcesRequest
        ListConfigResourcesResponse ListGroupsRequest ListGroupsResponse ListOffsetsRequest ListOffsetsResponse
        ListPartitionReassignmentsRequest ListPartitionReassignmentsResponse ListTransactionsRequest
        ListTransactionsResponse ListedGroup ListedPartitions ListedTransaction Listener LogDir LogDirTarget MATCH_ANY
        MATCH_DEFAULT MATCH_EXACT MemberAssignment MemberLeft MetadataRequest MetadataResponse Named NewConfig
        NewLogStart NewTopic OPERATIONS_OMITTED OPERATION_APPEND OPERATION_DELETE OPERATION_SET OPERATION_SUBTRACT
        OffsetCommitRequest OffsetCommitResponse OffsetDeleteRequest OffsetDeleteResponse OffsetFetchRequest
        OffsetFetchResponse OffsetForLeaderEpochRequest OffsetForLeaderEpochResponse PartitionCommit PartitionCommitted
        PartitionElected PartitionFetch PartitionFetched PartitionIndex PartitionMetadata PartitionOffset
        PartitionOffsetQuery PartitionOutcome PartitionProduce PartitionProduced PartitionProducers PartitionReassigned
        PartitionSize PartitionTarget PartitionsById PerTopic ProduceRequest ProduceResponse Protocol QuorumNode
        QuorumPartition QuorumReplica QuorumTopic Quota QuotaAltered QuotaChange QuotaChanges QuotaEntity QuotaEntry
        QuotaFilter RESOURCE_BROKER RESOURCE_CLIENT_METRICS RESOURCE_GROUP RESOURCE_LOGGER RESOURCE_TOPIC Reassignment
        RecordError RecordsDeleted RemoveRaftVoterRequest RemoveRaftVoterResponse ReplicaState Request ResourceAltered
        ResourceConfigs Response SOURCE_BROKER SOURCE_CLUSTER SOURCE_DEFAULT SOURCE_GROUP SOURCE_STATIC SOURCE_TOPIC
        SaslAuthenticateRequest SaslAuthenticateResponse SaslHandshakeRequest SaslHandshakeResponse
        ShareAcknowledgeRequest ShareAcknowledgeResponse ShareFetchRequest ShareFetchResponse ShareGroupDescribeRequest
        ShareGroupDescribeResponse ShareGroupHeartbeatRequest ShareGroupHeartbeatResponse ShareGroupOffsets
        ShareOffsetsQuery SharePartition SharePartitionAcknowledged SharePartitionAltered SharePartitionFetched
        SharePartitionOffset SharePartitionReset ShareTopic ShareTopicAcknowledged ShareTopicAltered ShareTopicDeleted
        ShareTopicFetched ShareTopicOffsets ShareTopicQuery ShareTopicReset ShareTopicToDelete SizeQuery
        SupportedFeature SyncGroupRequest SyncGroupResponse TopicCommit TopicCommitted TopicCreated TopicDeleted
        TopicElected TopicElections TopicEpochEnds TopicEpochQuery TopicFetch TopicFetched TopicGrown TopicGrowth
        TopicIndexes TopicLogDirOutcomes TopicLogDirTarget TopicLogStarts TopicMetadata TopicOffsetDelete
        TopicOffsetQuery TopicOffsets TopicOutcomes TopicProduce TopicProduced TopicProducers TopicQuorums
        TopicReassigned TopicReassignments TopicRecordsDeleted TopicRef TopicSizes TopicTargets TopicToDelete
        TxnMarkerWritten TxnOffsetCommitRequest TxnOffsetCommitResponse TxnPartitionAdded TxnPartitionCommit TxnTopic
        TxnTopicAdded TxnTopicCommit UNFIT UNHEALTHY_PREFIX UnregisterBrokerRequest UnregisterBrokerResponse
        UpdateFeaturesRequest UpdateFeaturesResponse UserAltered WantedTopic WritableTxnMarker WritableTxnTopic
        WriteTxnMarkersRequest WriteTxnMarkersResponse quota_bits quota_rate }
    seedlog_core::api::table { APIS API_VERSIONS Api ApiRequest CORE_APIS FETCH PRODUCE Request Response find }
    seedlog_core::balance { Broker BrokerState Load Partition Planner }
    seedlog_core::batch { ATTRIBUTE_COMPRESSION ATTRIBUTE_CONTROL ATTRIBUTE_DELETE_HORIZON ATTRIBUTE_LOG_APPEND_TIME
        ATTRIBUTE_TRANSACTIONAL AbortedRange BatchError BatchHeader BatchSpec CRC_START Checked Compression HEADER_LEN
        HEAD_LEN Headers Marker NAMED_MAX RawRecord RecordRules Stamp Tally build_batch build_nullable check_records
        complete crc_holds crc_over_records get_varint header_alone into_transactional is_compressed is_transactional
        is_zstd narrow parse_bare_header parse_header place put_varint sequence_after take_record verify with_records }
    seedlog_core::codec { Element Field Form Malformed NEVER Nullable OWN_TAG Reader Source Type Wire Writer }
    seedlog_core::config { ClientListener Config DEFAULT_LISTENER Knobs LISTENERS_SINCE Setting Settings
        TRANSACTION_CONNECTION_CHECK TopicDefaults boolean check_batch_size number }
    seedlog_core::contract { Answer Appetite Aside Ask Audit AuditEvent CloseReason Denial DiskAction Effects Halt
        HaltCause Input InternalRequest JournalReport LOCAL_STORE LoginCheck LoginJob LoginResult NeighbourMessage Note
        OTHER_VOTERS Origin PartitionRequest PartitionResult PeerReport QueueReport QuorumReport QuotaUse ReadBudget
        RebalanceCause ShardEvent ShardMessage ShardRequest ShardResponse TokenClaims TransactionClient TransactionEvent
        TransactionRef }
    seedlog_core::contract::peer { Address AlterIsr AppendAge Continuation CoordinatorPosition Copied CopyWanted
        Datagram Enlist EnlistPartition Enlisted FormerProcess Forwarded HighWatermark HighWatermarks IsrChange
        LeaderWatermark Leaving LogPosition Markers PROXY_SINCE PartitionMarker PeerMessage Progress Proxied
        ProxiedResponse Pull Pulled QUORUM_SHARD QueueMessage Recovery Registered Registration Status VoterSet }
    seedlog_core::decoders { Script TARGETS Target block_headers decompression frames journal manifest metadata records
        recovery recovery_of rows sasl }
    seedlog_core::disk { DiskDone DiskError DiskOp DiskRequest DiskResult Path }
    seedlog_core::error_code { ErrorCode }
    seedlog_core::format { JournalFault }
    seedlog_core::format::batch_index { BatchEntry ENTRY_LEN Owner decode_entries }
    seedlog_core::format::checkpoint { CHECKPOINT_HEADER Entry Manifest Tombstone }
    seedlog_core::format::frame { Frame JournalRecord METADATA_DIR OFFSET_MAX TOPICS batch_pieces checksum
        identity_checksum is_log_dir may_be_extent }
    seedlog_core::format::pieces { Pieces }
    seedlog_core::format::ring { BLOCK_HEADER BLOCK_MAGIC BlockHeader BlockPlace BlockSpec Extent FILE_HEADER FILE_MAGIC
        FILE_PRELUDE FIRST_PAGE FORMAT_VERSION Owner PAGE Proof Ring file_header pages_for }
    seedlog_core::format::ring_scan { Payload Recovered Recovery scan_journal }
    seedlog_core::group { Change Groups Record ShareRecord partition_of }
    seedlog_core::group::embedded { Assignment CONSUMER PartitionsByName Subscription read write }
    seedlog_core::ids { CallId ConnId NodeId OpId PartId PartitionId ProducerIdAndEpoch RequestId ShardId Uuid WorkId }
    seedlog_core::image { AUTHORIZER_MODE AuthorizerMode AuthorizerRecord ConfigEntry ConfigsRecord ControllerRecord
        CredentialRecord DataLoss DeadLetterConfig DeletedEpochRecord FEATURE GroupConfig Image LEVEL LISTED_CONFIGS
        LevelRecord MemberRecord OFFSETS_TOPIC PartitionState PartitionsRecord ProducerIdsRecord QuotaBucket QuotaKind
        QuotaRecord Record RegisterBrokerRecord RemoveCredentialRecord RemoveTopicRecord SECURITY_SINCE SHARE_FEATURE
        SHARE_GROUPS_SINCE SUPER_USERS SaltKeyRecord Security TRANSACTIONS_SINCE TRANSACTIONS_TOPIC TRANSACTION_FEATURE
        ThrottleKeys Topic TopicConfig TopicRecord TransactionsRecord UnregisterRecord broker_name_of decode_records
        encode_records fold_name is_cluster_config }
    seedlog_core::image::balancing { AUTO_REBALANCE DECOMMISSIONING DECOMMISSIONING_BROKERS REBALANCE_DELAY_MS
        REBALANCE_DELAY_MS_DEFAULT REBALANCE_RATE REBALANCE_RATE_DEFAULT }
    seedlog_core::ledger { Context Decision Event Ledger Ledgers Proposal Reads Ticket }
    seedlog_core::limits { CLIENT_ID_CHARS Limits OPEN_TRANSACTIONS_MAX PRODUCERS_MAX }
    seedlog_core::log { AbortPage AbortSearch Admitted Ages AppendError Appended Cleaning ColdRead Committed
        CompactionDue Found IndexEntry Job Log Looked OffsetRange OpenTransaction OrphanScanStep PRODUCER_WINDOW Page
        PageStart Place Position Prefix Producer Producers ReadPlan Refused Retention SET_ASIDE Segment SegmentName
        SegmentVerifier SequenceCheck TailBatch TimeLookup ValidatedBatch Verdict Verified Walk admit_checked
        is_compressed is_transactional is_zstd precheck_batch unfit_at_sight validate_checked }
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
        Space ThrottleKeys Topic TopicConfig TopicRecord UnregisterRecord after_recovery broker_name_of decide
        decide_name decode_records encode_records fold_name partitions_max shard_of }
    seedlog_core::partition { CommitRule Leadership Outcome Replica Waiters Watermark }
    seedlog_core::planted { Bug Finder Knobs }
    seedlog_core::pools { LANES Pool Pools }
    seedlog_core::principal { Identity Principal USER_NAME_MAX }
    seedlog_core::sasl { ClientLogin ITERATIONS Mechanism SALT_BYTES SaslClient ScramCredential ScramHash }
    seedlog_core::secret { Secret }
    seedlog_core::seed { Key Seed Stream }
    seedlog_core::shard { LOCAL_STORE OTHER_VOTERS RecoveryRefusal Shard Takeover lone_local_store shards_to_run
        standalone_local_store }
    seedlog_core::storage { AppendOutcome Appended Appending Released Storage shards_to_run }
    seedlog_core::time { Instant Now }
    seedlog_core::transaction { Record TransactionState TransactionTopic TransactionValue Transactions }
    seedlog_core::turn { Turn }
    seedlog_core::work { BadCompression Filter PLAIN_BATCH_MAX PLAIN_LOGGED_MAX Weight WorkJob WorkRequest WorkResult
        compress plain run }
    seedlog_core::work::keys { ENTRY_BYTES KeyMap Run lasts merge }
}

methods! {
    seedlog_core::api::AcknowledgeType { from_code }
    seedlog_core::api::AclFilter { is_valid matches }
    seedlog_core::api::AclOperation { VALUES code from_code name }
    seedlog_core::api::AclPatternType { VALUES code from_code name }
    seedlog_core::api::AclPermission { VALUES code from_code name }
    seedlog_core::api::AclResourceType { VALUES code from_code name }
    seedlog_core::api::AlterUserScramCredentialsRequest { users }
    seedlog_core::api::DescribeAclsResponse { bindings }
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
    seedlog_core::api::SharePartitionFetched { bytes }
    seedlog_core::api::TopicMetadata { name }
    seedlog_core::api::TopicRef { name_and_id }
    seedlog_core::api::WantedTopic { name }
    seedlog_core::api::table::Api { form }
    seedlog_core::api::table::Request { api empty heap_bytes outcome read write }
    seedlog_core::api::table::Response { empty held_bytes read write }
    seedlog_core::balance::Planner { balance_leaders balance_replicas changes loads new place }
    seedlog_core::batch::AbortedRange { covers of }
    seedlog_core::batch::BatchHeader { has_producer is_control is_transactional last_offset last_sequence next_offset }
    seedlog_core::batch::BatchSpec { plain }
    seedlog_core::batch::Compression { DEFAULT }
    seedlog_core::batch::Marker { parse to_batch }
    seedlog_core::batch::RecordRules { NEVER NONE }
    seedlog_core::batch::Tally { done new note take wants_more }
    seedlog_core::codec::Field { implied_since is_in is_in_line is_tagged kafka new nullable_since since tag tag_in
        tags_rise until }
    seedlog_core::codec::Reader { items new remaining skip_tagged switch version with_items }
    seedlog_core::codec::Type { smallest }
    seedlog_core::codec::Writer { finish into_bytes new switch tagged version }
    seedlog_core::config::ClientListener { protocol }
    seedlog_core::config::Config { batch_bytes_max is_alone is_quorum is_wanted quorum shard_name topic_bytes_max }
    seedlog_core::config::Knobs { has plants with }
    seedlog_core::config::Settings { DEFAULT fault list with }
    seedlog_core::config::TopicDefaults { LIST NONE cluster_configs message_max_bytes replication_factor with }
    seedlog_core::contract::Appetite { of }
    seedlog_core::contract::CloseReason { is_graceful }
    seedlog_core::contract::Effects { clear }
    seedlog_core::contract::HaltCause { is_out_of_space is_unrepairable }
    seedlog_core::contract::Origin { PROXIED }
    seedlog_core::contract::PartitionRequest { failed needs_leader }
    seedlog_core::contract::PartitionResult { error }
    seedlog_core::contract::ReadBudget { of }
    seedlog_core::contract::peer::Datagram { is_bulk is_of_transactions read receiver write }
    seedlog_core::contract::peer::Proxied { identity new }
    seedlog_core::contract::peer::QueueMessage { responses saves }
    seedlog_core::contract::peer::VoterSet { is_foreign }
    seedlog_core::decoders::Script { all byte is_over new number signed take }
    seedlog_core::disk::DiskRequest { is_write_through }
    seedlog_core::error_code::ErrorCode { code from_code name }
    seedlog_core::format::batch_index::BatchEntry { encode encode_with }
    seedlog_core::format::batch_index::Owner { of }
    seedlog_core::format::checkpoint::Entry { encode read }
    seedlog_core::format::frame::Frame { encode read }
    seedlog_core::format::pieces::Pieces { page push size slices }
    seedlog_core::format::ring::BlockHeader { decode encode link pages }
    seedlog_core::format::ring::Ring { can_grow capacity clamp_future_times durable_seq find_space free_pages free_runs
        fresh grown id largest_block leaves_free live next_block next_page next_seq release synced written_ms }
    seedlog_core::format::ring_scan::Payload { frames }
    seedlog_core::format::ring_scan::Recovered { frames }
    seedlog_core::group::Groups { all apply apply_marker apply_pending apply_share bytes get }
    seedlog_core::group::Record { decode encode }
    seedlog_core::group::ShareRecord { decode }
    seedlog_core::ids::NodeId { NONE }
    seedlog_core::ids::ProducerIdAndEpoch { NONE new }
    seedlog_core::ids::Uuid { ZERO is_zero to_base64 }
    seedlog_core::image::AuthorizerMode { ALL name named }
    seedlog_core::image::ConfigEntry { bytes }
    seedlog_core::image::DeadLetterConfig { all }
    seedlog_core::image::GroupConfig { of }
    seedlog_core::image::Image { NONE apply broker_configs broker_ids brokers cluster_configs controller data_losses
        decommissioning default_replicas deleted_epoch fault folded group_configs is_decommissioning is_removed level
        members named names next_producer_id offset partition partitions records resolve security topic_bytes topic_of
        topics transactions_topic unfenced }
    seedlog_core::image::PartitionState { added_replicas alone final_replicas former_replicas }
    seedlog_core::image::PartitionsRecord { end }
    seedlog_core::image::QuotaKind { ALL key rate_in }
    seedlog_core::image::Record { level }
    seedlog_core::image::Security { NONE acls_of authorizer deciding_acl is_super_user mode quota_records users }
    seedlog_core::image::ThrottleKeys { BOTH FOLLOWER LEADER }
    seedlog_core::image::Topic { configs effective has min_isr name partitions ranges states }
    seedlog_core::image::TopicConfig { opts_out_of_syncing retention set set_new }
    seedlog_core::ledger::Ledgers<L, u8> { appended ask congested decide follow hard has_events held_bytes hold
        is_committed load marker_appended new next_deadline next_event next_proposal read_done reads refused snapshot
        submit to_load unfinished }
    seedlog_core::ledger::Proposal<L> { batches bytes is_snapshot producer records }
    seedlog_core::limits::Limits { DEFAULT all for_shards items_in list }
    seedlog_core::log::AbortSearch { advance new range_of }
    seedlog_core::log::Admitted { head header own }
    seedlog_core::log::AppendError { of_log of_request }
    seedlog_core::log::ColdRead { expected_bytes file first_alone first_batch_only index_bytes range request row_bytes }
    seedlog_core::log::Log { accepts_sequence admit adopt_manifest advance_committed advance_job append
        append_replicated batches_below_start begin_look begin_orphan_scan begin_sync begin_write_behind begins_in below
        cache_index_page cached_batch_count cached_index_pages check checkpoint checkpoint_file clamp_future_times
        cleaned_by_all cleaned_to cleaning cluster committed committed_end compaction_due config counted_end dir
        diverging durable_end empty end end_a_page end_future ends_index_page epoch_end epochs fault faulty file_of
        find_inconsistency first_seq frame gone has has_transactions has_unproved_swap id index_path index_read_at
        inside_whole inspect is_cold is_duplicate is_idle is_in_doubt_from is_listed_by is_live_file is_pinned is_unused
        is_writing_through job job_done job_failed job_number knobs last_epoch last_stable_offset listed listed_batches
        lists loaded_rows look_on lookup_in_batch made_durable manifest manifest_bytes matches_manifest
        may_have_overtaken must_sync note_committed note_producer_early oldest_seq open open_transaction
        open_transactions opted_out_below orphan_scan_step orphans_scanned overflows_segment passed pending_start
        position producer_epoch producers recompression record_rules refusals refuse replay retention rows_loaded
        rows_path rows_read_at seen segment_at segment_path segments since size stable_end start start_at suspected
        swaps tail tail_bytes tail_seq tail_start through_bytes through_end to_drop to_unlink topic_seen_at
        uncheckpointed_seq unlisted_seq validate validate_header verified_batches verify_batches written_behind_at }
    seedlog_core::log::OffsetRange { at }
    seedlog_core::log::Page { count range }
    seedlog_core::log::Prefix { continues_after_batches continues_after_entries end fetch follows follows_rows
        hidden_bytes locate_max_timestamp locate_time locate_youngest read skip_empty }
    seedlog_core::log::Producer { record }
    seedlog_core::log::Producers { check_sequence described expire has_wrapped is_beyond_deleted judge knows overlaps
        record remembered stored }
    seedlog_core::log::Refused { count forget forget_oldest grow_old has_before is_empty is_first note record tick }
    seedlog_core::log::Retention { again_by }
    seedlog_core::log::Segment { add empty name pages_from }
    seedlog_core::log::SegmentName { at of_file }
    seedlog_core::log::SegmentVerifier { new next_read offset read_done skip_to }
    seedlog_core::log::ValidatedBatch { header own }
    seedlog_core::log::Walk { new next_read offset read_done skip_to }
    seedlog_core::log::checkpoint::Entry { encode read }
    seedlog_core::log::frame::Frame { encode read }
    seedlog_core::log::journal::BlockHeader { decode encode link pages }
    seedlog_core::log::journal::Ring { at_most can_grow capacity clamp_future_times durable_seq end_future find_space
        free_pages free_runs fresh grown id largest_block leaves leaves_free live next_block next_page next_seq release
        room_for runs synced written_ms }
    seedlog_core::log::pieces::Pieces { page push size slices }
    seedlog_core::log::recovery::Payload { frames }
    seedlog_core::log::recovery::Recovered { frames }
    seedlog_core::log::rows::Owner { of }
    seedlog_core::log::rows::Row { encode encode_with }
    seedlog_core::metadata::ConfigEntry { bytes }
    seedlog_core::metadata::GroupConfig { of }
    seedlog_core::metadata::Image { NONE apply broker_configs broker_ids brokers cluster_configs controller
        decommissioning default_replicas deleted_epoch fault folded group_configs is_decommissioning is_removed level
        members named names next_producer_id offset partition partitions records resolve security topic_bytes topic_of
        topics transactions_topic unfenced }
    seedlog_core::metadata::PartitionState { added_replicas alone final_replicas former_replicas }
    seedlog_core::metadata::PartitionsRecord { end }
    seedlog_core::metadata::Record { level }
    seedlog_core::metadata::ThrottleKeys { BOTH FOLLOWER LEADER }
    seedlog_core::metadata::Topic { configs effective has min_isr name partitions ranges states }
    seedlog_core::metadata::TopicConfig { opts_out_of_syncing retention set set_new }
    seedlog_core::partition::Leadership { of_one_voter }
    seedlog_core::partition::Replica { check committed counted epoch_start high_watermark is_follower is_quarantined
        is_under_min_isr last_stable_offset leader_epoch leads_others log may_be_behind new stable watermark }
    seedlog_core::partition::Waiters<u8> { count park partitions release }
    seedlog_core::partition::Watermark { NONE }
    seedlog_core::planted::Bug { ALL description find finders label number }
    seedlog_core::planted::Knobs { plants with }
    seedlog_core::pools::Pool { available give has_room has_space held holding is_nearly_full is_pressed max new
        of_answers of_requests of_responses room spare take }
    seedlog_core::pools::Pools { answers new responses }
    seedlog_core::principal::Identity { BROKER }
    seedlog_core::principal::Principal { ANONYMOUS BROKER as_str is_user name user }
    seedlog_core::sasl::Mechanism { ALL name named }
    seedlog_core::sasl::SaslClient { start step }
    seedlog_core::sasl::ScramCredential { is_of new }
    seedlog_core::sasl::ScramHash { ALL code from_code output_len salted_password }
    seedlog_core::secret::Secret { expose new }
    seedlog_core::seed::Seed { stream }
    seedlog_core::seed::Stream { number split uuid }
    seedlog_core::shard::Shard { appetite boot boot_with_listeners check check_sample check_turn config connections
        durable_groups durable_metadata durable_transactions follower_end halt_cause handle has_recovered identity image
        is_out_of_space is_ready journal metadata_replica next_deadline pools queues quorum read_budget replicas settle
        stage_name unrest voters waits_for_journal_space waits_for_room waits_in_vain }
    seedlog_core::shard::Takeover { new }
    seedlog_core::storage::Storage { admin_room admin_space advance_reboot append_decided append_marker append_outcome
        append_own append_replicated apply_metadata arrives batch_must_wait begin begin_epoch begin_journal begin_reboot
        begin_rehoming begin_reshard busy busy_partition can_write check check_index check_sample copy_unavailable
        disk_done end fail follow halt halt_cause has_changed has_enough_staged has_queued_block has_room_for
        has_room_to_truncate has_space_for has_space_to_truncate heard host host_metadata is_at_rest is_faulty is_halted
        is_leaving is_out_of_space is_own is_ready is_rebooting is_unfit is_unhealthy journal_report lack_copy lead
        leave leave_next may_be_repaired metadata_ends metadata_rolled_back moved must_wait new next_deadline
        next_released note_misdirected note_range note_unless_led owns_work partition_arrives partition_moved
        pending_counts produce receive_watermark record_if_misdirected record_misdirected refuse removal_arrives replica
        replica_mut replicas report_applied report_range resign restart_at rows settle stage_log_start stage_name stop
        take_changed take_copy tell_applied truncate try_finish_stop unlink_leftovers wanted_copy work_done writing }
    seedlog_core::time::Instant { millis_since minus_millis plus_millis }
    seedlog_core::transaction::Record { decode encode }
    seedlog_core::transaction::TransactionState { ALL is_commit is_idle is_prepared name }
    seedlog_core::transaction::TransactionValue { partitions }
    seedlog_core::transaction::Transactions { all apply bytes get }
    seedlog_core::turn::Turn { broadcast disk has_bug has_lease has_metadata not_hosted send send_to_shard tell
        tell_all }
    seedlog_core::work::Weight { plain_max }
    seedlog_core::work::keys::KeyMap { entry span }
}

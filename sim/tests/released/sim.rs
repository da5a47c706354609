//! The released public items of `seedlog-sim`.

items! {
    seedlog_sim::campaign { JUDGED_FROM Summary cpu_seconds median run_all side_by_side }
    seedlog_sim::check::answers { Api Why is_allowed }
    seedlog_sim::check::drill { Deed Drill }
    seedlog_sim::check::groups { Broken Feed Group Groups Standing }
    seedlog_sim::check::history { History Part Partition }
    seedlog_sim::check::keyed { Entry Keyed Scan TOMBSTONES_US }
    seedlog_sim::check::part { Part }
    seedlog_sim::check::shared { PARTITIONS Shared There }
    seedlog_sim::check::troubles { Troubles }
    seedlog_sim::check::wall_clock { WallClock }
    seedlog_sim::check::watch { Watch }
    seedlog_sim::cluster { Explanation Findings Options Plan Records TRACE_KINDS TextError explain format_scenario
        judge_history run run_inside_madsim shrink_failure shrink_while too_few }
    seedlog_sim::cluster::planted { all is_known search seeds }
    seedlog_sim::disk { Decayed FileSystem SECTOR SimDisk concerns is_compacted path_of }
    seedlog_sim::draws { Draws number_of }
    seedlog_sim::load { Role }
    seedlog_sim::load::admin { Churn }
    seedlog_sim::load::batches { BATCH_MAX Flaw Sent build sizes }
    seedlog_sim::load::client { Client Silent Waiting all_of }
    seedlog_sim::load::hello { Hello }
    seedlog_sim::load::moment { Moment }
    seedlog_sim::load::ops { Asked Epoch KEPT_FROM Known LONG_NAMES Op Reading SHARED_FROM WHOLE fetch_request
        topic_name }
    seedlog_sim::load::packed { packed repeated }
    seedlog_sim::load::records { PREFIX ReadBefore Seen numbers read_batches record values }
    seedlog_sim::load::script { KEYED Next OFFSETS Scene Script read_after_cut settings waits_us }
    seedlog_sim::load::shared { Use change judge used }
    seedlog_sim::load::steps { Flaw Step }
    seedlog_sim::load::token { PREFIX issue read }
    seedlog_sim::plan { Choices Clock Ending Expectation Fault FaultKind Feature Kept Plan TextError Topic VERSION
        Verdict unmet }
    seedlog_sim::planted { Finding Planted all by_name search }
    seedlog_sim::replicas { run }
    seedlog_sim::report { Records Report }
    seedlog_sim::run { Mode Run Watch inside_madsim on_a_thread plainly }
    seedlog_sim::scenario { check cluster_plan format plan_of read_text }
    seedlog_sim::shrink { FAULTS_MAX Shrunk Signature shrink }
    seedlog_sim::tasks { Lives as_tasks }
    seedlog_sim::trace { Actor CHECKPOINT_EVERY Checkpoint Event Kind Rolling Trace short }
    seedlog_sim::trace::diff { describe first_difference }
    seedlog_sim::trace::file { Recorded decode encode is_trace write }
    seedlog_sim::trace::rolling { Rolling }
    seedlog_sim::trace::show { timeline }
    seedlog_sim::trace::stray { Stray by_hash machine_ms }
    seedlog_sim::trace::words { asked noted told }
    seedlog_sim::world { Step World }
}

methods! {
    seedlog_sim::campaign::Summary { exit_code of }
    seedlog_sim::check::drill::Drill { may_evict step take_blow }
    seedlog_sim::check::groups::Group { falls has_offsets is_open read stands unstable was_read was_vacant writes
        written }
    seedlog_sim::check::groups::Groups { are_drilled unstable }
    seedlog_sim::check::history::History { acked all_unanswered_are_there audit begins dated end epoch_end failed forget
        has_epoch has_id has_producer heads looked_up looked_up_from mark may_start of_epoch out_of_range part polled
        read records refused_by_disk rewind sent sent_at sent_on sized start trimmed violate }
    seedlog_sim::check::history::Partition { epoch_before is_whole owed_from }
    seedlog_sim::check::keyed::Keyed { judge next_producer_head }
    seedlog_sim::check::shared::Shared { begin done ends_at trimmed_to whys }
    seedlog_sim::check::troubles::Troubles { bad_read busy_us close damage damage_open damage_rows forget heal held_up
        idle_us is_damaged new no_writes open process_starts reads_since stands_still waited_us works_long
        writes_since }
    seedlog_sim::check::wall_clock::WallClock { ahead_ms may_show misled_ms set starts was_set }
    seedlog_sim::cluster::Explanation { card columns focus html lines }
    seedlog_sim::cluster::Findings { rule }
    seedlog_sim::cluster::Plan { FEATURES fault_lines has_expectations has_feature of_seed to_scenario unmet with_seed }
    seedlog_sim::disk::SimDisk { abandon arm bytes change has heal list lose lose_one patch paths peek power_loss put
        rot run some_folder spare_compaction spoil spoil_sector }
    seedlog_sim::draws::Draws { new of }
    seedlog_sim::load::Role { of }
    seedlog_sim::load::admin::Churn { answered new next_step request }
    seedlog_sim::load::batches::Flaw { draw why }
    seedlog_sim::load::client::Client { answered is_done is_idempotent new next_ops resume rewind think_us }
    seedlog_sim::load::hello::Hello { ask take }
    seedlog_sim::load::moment::Moment { whys }
    seedlog_sim::load::ops::Op { is_silently_wrong request }
    seedlog_sim::load::records::ReadBefore { read }
    seedlog_sim::load::script::Script { all_of answered disconnected next }
    seedlog_sim::load::shared::Use { some }
    seedlog_sim::plan::Choices { below between chance new seed }
    seedlog_sim::plan::Clock { mono span_us wall_ms when_us }
    seedlog_sim::plan::Ending { ALL from_name name }
    seedlog_sim::plan::FaultKind { ALL from_name name }
    seedlog_sim::plan::Feature { ALL from_name name }
    seedlog_sim::plan::Plan { format from_text of opted_out_topic resumes_us through_bytes to_text }
    seedlog_sim::plan::Topic { config has_retention is_stamped kept_ms }
    seedlog_sim::plan::Verdict { of }
    seedlog_sim::planted::Finding { counts }
    seedlog_sim::report::Report { crashes faults verdict }
    seedlog_sim::run::Run { of report }
    seedlog_sim::shrink::Shrunk { faults holds_without }
    seedlog_sim::shrink::Signature { of }
    seedlog_sim::trace::Rolling { word }
    seedlog_sim::trace::Trace { at keep keeps new take }
    seedlog_sim::trace::rolling::Rolling { word }
    seedlog_sim::world::World { finish keep_trace leave_turns_to_tasks life owed step stop_at_first stray task_turn
        violate watch }
}

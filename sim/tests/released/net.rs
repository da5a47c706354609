//! The released public items of `seedlog-net`.

items! {
    seedlog_net::client { Connection }
    seedlog_net::decoders { TARGETS client_connection fetched peer_frames request request_of requests response responses
        server_connection }
    seedlog_net::peer { HEADER_LEN HEAD_LEN HELLO_BYTES_MAX Hello VERSION decode encode frame_bytes_max frame_len }
    seedlog_net::proxy { Action Attempt Failure Outcome Producer Submission TIMEOUT_MS Ticket Written }
    seedlog_net::records { Borrowed Producer Record batches build each each_within read }
    seedlog_net::server { Call Close Connection DecodedRequest Waiting }
}

methods! {
    seedlog_net::client::Connection { ask_levels ask_versions levels_in new receive request request_levels
        request_versions set_version take_versions unserved version_of version_with_ids }
    seedlog_net::peer::Hello { decode encode mismatch }
    seedlog_net::proxy::Failure { is_retriable }
    seedlog_net::proxy::Producer { add_producer_id new next_deadline poll responded submit }
    seedlog_net::server::Connection { arrived awaits_login buffered_bytes decode filled has_frame is_paused last_header
        missing new next_call next_request pending_calls pending_requests read_buffer receive reply room
        set_feature_level set_paused take_client_id take_output tell_level waiting with_login with_peer }
}

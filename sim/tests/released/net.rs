//! The released public items of `seedlog-net`.

items! {
    seedlog_net::client { Connection }
    seedlog_net::decoders { TARGETS client_connection fetched peer_frames request request_of requests response responses
        server_connection }
    seedlog_net::peer { HEAD_LEN HELLO_BYTES_MAX Hello VERSION decode encode frame_bytes_max frame_len }
    seedlog_net::records { Borrowed Producer Record batches build each read }
    seedlog_net::server { Call Close Connection Waiting }
}

methods! {
    seedlog_net::client::Connection { ask_levels ask_versions levels_in new receive request set_version take_versions
        unserved version_of version_with_ids }
    seedlog_net::peer::Hello { decode encode mismatch }
    seedlog_net::server::Connection { arrived buffered_bytes decode filled has_frame missing new next_call pending_calls
        receive reply room take_output tell_level waiting with_peer }
}

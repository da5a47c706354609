//! Answers the quorum APIs for a standalone broker, which is the only voter and stays so.

use crate::api::*;
use crate::config::Config;
use crate::error_code::ErrorCode;
use crate::image::Image;

/// The answer, if the request is about voters, brokers or features. None of them changes anything.
pub(super) fn answer(image: &Image, config: &Config, request: &Request) -> Option<Response> {
    let (error, why) = match request {
        Request::DescribeQuorum(request) => {
            let voter = QuorumReplica {
                node: config.node,
                directory: config.directory_id,
                log_end_offset: image.offset(),
                ..Default::default()
            };
            let quorum = DescribedQuorum {
                leader: config.node,
                leader_epoch: image
                    .brokers()
                    .get(&config.node)
                    .map_or(0, |it| it.incarnation),
                high_watermark: image.offset(),
                voters: vec![voter],
                ..Default::default()
            };
            return Some(Response::DescribeQuorum(request.answer(quorum, Vec::new())));
        }
        // As Kafka with a static quorum.
        Request::AddRaftVoter(_) | Request::RemoveRaftVoter(_) => (
            ErrorCode::UnsupportedVersion,
            "this is a standalone broker: start it with --voters first",
        ),
        Request::UnregisterBroker(it) if it.node == config.node => (
            ErrorCode::InvalidRequest,
            "the only broker cannot be removed",
        ),
        Request::UnregisterBroker(_) => {
            (ErrorCode::BrokerIdNotRegistered, "there is no such broker")
        }
        Request::UpdateFeatures(_) => (
            ErrorCode::InvalidUpdateVersion,
            "a standalone broker has no feature levels",
        ),
        _ => return None,
    };
    Some(request.outcome(error, why))
}

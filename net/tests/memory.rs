//! Measures the memory that decoding takes for the worst request of every API: one whose arrays are full of the
//! smallest elements.

use bytes::Bytes;
use seedlog_core::api::table::{APIS, Api};
use seedlog_core::limits::Limits;
use seedlog_net::server::Connection;

mod shapes;

use crate::field::broker;
use crate::meter::{Counts, measure};
use shapes::{Form, Shape, shapes};

/// Frame sizes, each with the most bytes that decoding may allocate at its peak and in total, including the frame.
/// `max.request.elements` bounds the elements, so a larger frame costs only its own additional bytes.
const SIZES: [(usize, i64, i64); 2] = [
    (256 << 10, 12 << 20, 24 << 20),
    (4 << 20, 32 << 20, 64 << 20),
];

/// Builds a frame of about `size` bytes with `count` elements in the shape's array. It is padded with zeroes after the
/// request, which the decoder ignores.
fn frame(api: &Api, version: i16, shape: &Shape, count: usize, size: usize) -> Vec<u8> {
    let form = Form::of(api, version);
    let mut body = [&api.key.to_be_bytes()[..], &version.to_be_bytes(), &[0; 4]].concat();
    body.extend_from_slice(&[0xff; 2]);
    if version >= api.flexible {
        body.push(0);
    }
    body.extend_from_slice(&shape.before);
    body.extend_from_slice(&form.count(count));
    body.extend(shape.element.repeat(count));
    body.extend_from_slice(&shape.after);
    body.resize(body.len().max(size), 0);
    [&(body.len() as i32).to_be_bytes()[..], &body].concat()
}

/// Calls `each` with two frames for every array of every API and version. One has as many elements as fit within the
/// element limit, and the other as many as fit into `size` bytes.
fn hostile(size: usize, mut each: impl FnMut(&'static Api, i16, &Shape, Vec<u8>, bool)) {
    for api in &APIS {
        let allowed = Limits::DEFAULT.items_in(api.key) as usize;
        for version in api.min..=api.max {
            // For large frames, the versions at which the encoding changes are enough.
            let turns = [api.min, api.flexible - 1, api.flexible, 13, api.max];
            if size > 1 << 20 && !turns.contains(&version) {
                continue;
            }
            for shape in shapes(api, version) {
                let fit =
                    (size - shape.before.len() - shape.after.len() - 32) / shape.element.len();
                // The elements that enclose the array count towards the limit too.
                let most = (allowed - 4) / shape.items;
                let counts = [(fit.min(most), true), (fit, fit <= most)];
                for (count, is_good) in counts {
                    let frame = frame(api, version, &shape, count, size);
                    each(api, version, &shape, frame, is_good);
                }
            }
        }
    }
}

#[test]
fn a_request_takes_no_more_memory_than_it_is_charged_with() {
    for (size, at_once, together) in SIZES {
        let mut frames = 0;
        let mut most = Counts::default();
        hostile(size, |api, version, shape, frame, is_good| {
            let what = format!("{} v{version}, {}, {size} bytes", api.name, shape.what);
            let mut server = Connection::new("h".into(), 9, Limits::DEFAULT);
            let (call, counts) = measure(|| {
                server.arrived(&frame).expect("a frame");
                server.decode()
            });
            assert!(counts.peak <= at_once, "{what}: {counts:?}");
            assert!(counts.total <= together, "{what}: {counts:?}");
            assert_eq!(call.is_ok(), is_good, "{what}");
            if let Ok(Some(call)) = call {
                let held = call.held as i64;
                assert!(counts.live <= held, "{what}: {counts:?} for {held}");
            }
            most.live = most.live.max(counts.live);
            most.peak = most.peak.max(counts.peak);
            most.total = most.total.max(counts.total);
            frames += 1;
        });
        println!("{frames} frames of {size} bytes: {most:?}");
        assert!(frames > 100, "{frames} frames");
    }
}

/// The most bytes by which a frame of 4 MiB may make the broker grow.
const GROWTH: i64 = 64 << 20;

#[test]
fn a_broker_grows_by_no_more_than_is_stated_while_it_answers() {
    let mut broker = broker::Broker::start(2);
    let mut most = 0;
    hostile(4 << 20, |api, version, shape, frame, is_good| {
        let conn = broker.connect();
        let (_, counts) = measure(|| {
            broker.send(conn, &frame);
            broker.pass(1);
        });
        assert!(is_good || broker.is_closed(conn), "too many elements");
        let what = format!("{} v{version}, {}", api.name, shape.what);
        assert!(counts.peak <= GROWTH, "{what}: {counts:?}");
        most = most.max(counts.peak);
    });
    println!("a broker grew by at most {most} bytes");
}

#[test]
fn small_requests_take_no_more_memory_than_they_are_charged_with() {
    // The stream has as many ApiVersions v0 requests, without a client id, as one read delivers.
    let one = [0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 1, 0xff, 0xff];
    let stream = one.repeat((256 << 10) / one.len());
    let mut server = Connection::new("h".into(), 9, Limits::DEFAULT);
    let (told, counts) = measure(|| server.arrived(&stream));
    assert_eq!(told, Ok(()));
    let held = server.buffered_bytes() as i64;
    // A connection's fixed overhead is not charged.
    assert!(counts.live <= held + (4 << 10), "{counts:?} for {held}");
    assert!(counts.peak <= held + (4 << 10), "{counts:?} for {held}");
}

#[test]
fn the_allocator_counts() {
    let (bytes, counts) = measure(|| {
        let mut bytes: Vec<u8> = Vec::with_capacity(1_000);
        drop(Bytes::from(vec![7; 500]));
        bytes.reserve_exact(3_000);
        bytes
    });
    assert_eq!(bytes.capacity(), 3_000);
    assert_eq!(counts.live, 3_000);
    assert!((4_000..4_100).contains(&counts.peak), "{counts:?}");
    assert!((4_500..4_600).contains(&counts.total), "{counts:?}");
}

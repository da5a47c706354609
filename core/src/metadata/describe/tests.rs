//! Tests of the described configs.

use super::*;
use crate::codec::{Reader, Writer};
use crate::ids::Uuid;
use crate::image::{ConfigsRecord, Record};

/// Builds an image of `count` topics with one partition each. Every other topic has configs of its own.
fn many_topics(count: u128) -> Image {
    let entry = |key: &str, value: &str| ConfigEntry {
        key: key.into(),
        value: value.into(),
    };
    let mut image = Image::default();
    for number in 0..count {
        let id = Uuid(number.to_be_bytes());
        let name = format!("t{number}");
        image.add_topic(id, &name, 1);
        if number % 2 == 1 {
            let configs = vec![
                entry("cleanup.policy", "compact"),
                entry("internal.segment.bytes", "99"),
            ];
            image.apply(
                &[Record::Topic(TopicRecord {
                    id,
                    name,
                    configs,
                    ..TopicRecord::default()
                })],
                0,
            );
        }
    }
    let name = String::new();
    let configs = vec![entry(MIN_ISR, "2")];
    image.apply(
        &[Record::Configs(ConfigsRecord {
            resource_type: RESOURCE_BROKER,
            name,
            configs,
        })],
        0,
    );
    image
}

fn describe(
    image: &Image,
    numbers: impl Iterator<Item = u32>,
    key: Option<&str>,
) -> DescribeConfigsResponse {
    let resources = numbers.map(|number| ConfigQuery {
        resource_type: RESOURCE_TOPIC,
        resource_name: format!("t{number}"),
        keys: key.map(|it| vec![it.into()]),
    });
    let request = DescribeConfigsRequest {
        resources: resources.collect(),
        ..Default::default()
    };
    describe_configs(image, &Config::of_tests(), &[], request)
}

#[test]
fn a_broker_describes_its_listeners_and_its_rack() {
    let listeners =
        [(DEFAULT_LISTENER, "::"), ("INNER", "0.0.0.0")].map(|(name, host)| ClientListener {
            name: name.into(),
            bound: (host.into(), 1),
            advertised: ("a".into(), 2),
            has_tls: false,
            mechanisms: Vec::new(),
            is_http: false,
        });
    let told = of_place(&Config::of_tests(), &listeners).map(|it| it.value);
    let wanted = [
        Some("PLAINTEXT://[::]:1,INNER://0.0.0.0:1"),
        Some("PLAINTEXT://a:2,INNER://a:2"),
        None,
    ];
    assert_eq!(told, wanted.map(|it| it.map(String::from)));
}

#[test]
fn the_most_topics_that_a_broker_may_have_are_described_at_once_in_bounded_memory() {
    let image = many_topics(100_000);
    for key in [None, Some("retention.ms")] {
        let told = describe(&image, 0..100_000, key);
        assert!(told.results.iter().all(|it| it.error == ErrorCode::None));
        assert!(told.heap_bytes() < 48 << 20, "{}", told.heap_bytes());
    }
}

#[test]
fn a_client_reads_the_same_of_a_topic_that_inherits_and_repeats_are_bounded() {
    let image = many_topics(3);
    let mut large = describe(&image, (0..20_000).map(|it| it % 4), None);
    assert_eq!(large.results[19_996].error, ErrorCode::PolicyViolation);
    large.results.truncate(6);
    assert_eq!(large.results.iter().flat_map(|it| &it.inherited).count(), 3);
    let api = <DescribeConfigsRequest as table::ApiRequest>::API;
    for version in api.min..=api.max {
        let read_back = |told: &DescribeConfigsResponse| {
            let bytes =
                Writer::new(version, api.form(version)).apart(|it| told.write_with_inherited(it));
            let mut reader = Reader::new(bytes, version, api.form(version));
            let mut read = DescribeConfigsResponse::read(&mut reader).expect("readable");
            read.results
                .iter_mut()
                .for_each(|it| it.configs.sort_by(|a, b| a.name.cmp(&b.name)));
            (read, reader.remaining())
        };
        assert_eq!(
            read_back(&large),
            read_back(&describe(&image, (0..6).map(|it| it % 4), None))
        );
    }
}

mod model;

use super::*;
use crate::error::{Error, Result};
use crate::job::Runner;
use crate::schema::Reference;
use crate::testing::runner;

fn avro(text: &str) -> Proposal {
    Proposal {
        text: text.replace('\'', "\""),
        ..Proposal::default()
    }
}

/// An enum reads the records of another if it has all its symbols.
fn symbols(letters: &str) -> Proposal {
    let symbols = Vec::from_iter(letters.chars());
    avro(&format!(
        "{{'type':'enum','name':'E','symbols':{symbols:?}}}"
    ))
}

fn referring_to(subject: &str, version: i32) -> Proposal {
    let references = vec![Reference {
        name: "E".into(),
        subject: subject.into(),
        version,
    }];
    Proposal {
        references,
        ..avro("['null','E']")
    }
}

fn decide(
    state: &State,
    subject: &str,
    proposal: &Proposal,
    now: Moment,
    runner: &mut dyn Runner,
) -> Result<Decision<Version>> {
    let verdict = state
        .candidate(subject, proposal, Deleted::Hidden)?
        .check(subject, runner)?;
    state.register(subject, proposal, verdict, now)
}

/// The only broker of a registry.
struct Registry {
    state: State,
    now: Moment,
    log: Vec<Vec<u8>>,
}

impl Registry {
    fn new() -> Registry {
        Registry {
            state: State::default(),
            now: Moment {
                time: 0,
                leader_epoch: 0,
            },
            log: Vec::new(),
        }
    }

    /// Returns the answer, or the error's code.
    fn change<T>(
        &mut self,
        decide: impl FnOnce(&State) -> Result<Decision<T>>,
    ) -> std::result::Result<T, u16> {
        let Decision { change, answer } = decide(&self.state).map_err(|it| it.code)?;
        if let Some(change) = change {
            let bytes = self
                .state
                .record(Guid(self.log.len() as u128 + 1), change)
                .encode()
                .map_err(|it| it.code)?;
            assert_eq!(
                self.state.apply(Record::decode(&bytes).expect("readable")),
                Ok(true)
            );
            self.log.push(bytes);
        }
        Ok(answer)
    }

    /// Returns the id and the version.
    fn register(
        &mut self,
        subject: &str,
        proposal: &Proposal,
    ) -> std::result::Result<(i32, i32), u16> {
        let now = self.now;
        let registered = self.change(|state| {
            match proposal
                .id
                .filter(|_| state.mode(Some(subject)) == Mode::Import)
            {
                Some(id) => state.import(subject, proposal, id, now),
                None => decide(state, subject, proposal, now, &mut *runner()),
            }
        });
        registered.map(|it| (it.id, it.version))
    }

    fn delete(&mut self, subject: &str, permanent: bool) -> std::result::Result<Vec<i32>, u16> {
        self.change(|it| it.delete_subject(subject, permanent))
    }

    fn set_level(&mut self, subject: Option<&str>, level: Level) {
        let config = Config {
            compatibility: Some(level),
            normalize: None,
        };
        self.change(|it| it.set_config(subject, config))
            .expect("set");
    }
}

#[test]
fn a_schema_keeps_its_id_across_spellings_subjects_and_a_soft_delete() {
    let mut it = Registry::new();
    assert_eq!(it.register("a", &avro("{'type': 'int'}")), Ok((1, 1)));
    assert_eq!(it.register("a", &avro("'long'")), Ok((2, 2)));
    assert_eq!(it.register("a", &avro("'int'")), Ok((1, 1)));
    assert_eq!(it.log.len(), 2);
    assert_eq!(it.register("b", &avro(" 'long' ")), Ok((2, 1)));
    assert_eq!(it.delete("a", false), Ok(vec![1, 2]));
    assert_eq!(it.state.versions_with_id(1, Deleted::Included).count(), 1);
    assert_eq!(it.register("a", &avro("{'type':'int'}")), Ok((1, 3)));
}

#[test]
fn each_level_checks_its_directions_and_versions() {
    use Level::*;
    let levels = [
        None,
        Backward,
        BackwardTransitive,
        Forward,
        ForwardTransitive,
        Full,
        FullTransitive,
    ];
    for (new, accepted) in [
        ("X", &[None][..]),
        ("BCD", &[None, Backward]),
        ("ABC", &[None, Backward, BackwardTransitive]),
        ("C", &[None, Forward]),
        ("B", &[None, Forward, ForwardTransitive]),
        ("CB", &[None, Backward, Forward, Full]),
    ] {
        for level in levels {
            let mut it = Registry::new();
            it.set_level(Option::None, None);
            ["AB", "BC"]
                .iter()
                .for_each(|old| assert!(it.register("s", &symbols(old)).is_ok()));
            it.set_level(Some("s"), level);
            let wanted = if accepted.contains(&level) {
                Ok((3, 3))
            } else {
                Err(Error::INCOMPATIBLE)
            };
            assert_eq!(
                it.register("s", &symbols(new)),
                wanted,
                "{new} at {level:?}"
            );
        }
    }
}

#[test]
fn a_hard_delete_follows_a_soft_one_and_spares_what_is_referenced() {
    let mut it = Registry::new();
    assert_eq!(
        it.register("user", &referring_to("e", 1)),
        Err(Error::INVALID_SCHEMA)
    );
    it.register("e", &symbols("A")).expect("new");
    assert_eq!(it.register("user", &referring_to("e", -1)), Ok((2, 1)));
    it.set_level(Some("e"), Level::Full);
    let steps = [
        ("e", true, Err(Error::SUBJECT_NOT_SOFT_DELETED)),
        ("e", false, Err(Error::REFERENCED)),
        ("user", false, Ok(vec![1])),
        ("user", false, Err(Error::SUBJECT_SOFT_DELETED)),
        ("e", false, Ok(vec![1])),
        ("e", true, Err(Error::REFERENCED)),
        ("user", true, Ok(vec![1])),
        ("e", true, Ok(vec![1])),
        ("e", true, Err(Error::NO_SUBJECT)),
    ];
    for (step, (subject, permanent, wanted)) in steps.into_iter().enumerate() {
        assert_eq!(it.delete(subject, permanent), wanted, "step {step}");
    }
    assert_eq!(
        (it.state.bytes(), it.state.settings(Some("e"))),
        (2 * ENTRY_BYTES, Settings::default())
    );
    // The same text now means something else.
    assert_eq!(it.register("e", &symbols("B")), Ok((3, 1)));
    assert_eq!(it.register("user", &referring_to("e", 1)), Ok((4, 1)));
    assert_ne!(it.state.ids[&2].guid, it.state.ids[&4].guid);
}

#[test]
fn an_import_keeps_ids_and_versions_and_overwrites_nothing() {
    let mut it = Registry::new();
    let with = |id, version, text| Proposal {
        id: Some(id),
        version: Some(version),
        ..avro(text)
    };
    assert_eq!(
        it.register("s", &with(7, 1, "'int'")),
        Err(Error::NOT_PERMITTED)
    );
    it.register("old", &avro("'int'")).expect("new");
    assert_eq!(
        it.change(|it| it.set_mode(None, Some(Mode::Import), false)),
        Err(Error::NOT_PERMITTED)
    );
    it.change(|it| it.set_mode(None, Some(Mode::Import), true))
        .expect("set");
    for _ in 0..2 {
        assert_eq!(it.register("s", &with(70, 5, "not Avro")), Ok((70, 5)));
    }
    assert!(it.delete("old", false).is_ok() && it.delete("old", true).is_ok());
    for refused in [with(1, 6, "'long'"), with(71, 5, "'long'"), avro("'long'")] {
        assert_eq!(it.register("s", &refused), Err(Error::NOT_PERMITTED));
    }
    it.change(|it| it.set_mode(None, None, false)).expect("set");
    assert_eq!(it.register("s", &avro("'long'")), Err(Error::INCOMPATIBLE));
    it.set_level(Some("s"), Level::None);
    assert_eq!(it.register("s", &avro("'long'")), Ok((71, 6)));
}

#[test]
fn a_read_only_subject_answers_only_what_it_has() {
    let mut it = Registry::new();
    it.register("s", &avro("'int'")).expect("new");
    it.change(|it| it.set_mode(Some("s"), Some(Mode::ReadOnly), false))
        .expect("set");
    assert_eq!(it.register("s", &avro("{'type':'int'}")), Ok((1, 1)));
    assert_eq!(it.register("s", &avro("'long'")), Err(Error::NOT_PERMITTED));
    assert_eq!(it.delete("s", false), Err(Error::NOT_PERMITTED));
    assert_eq!(it.register("other", &avro("'long'")), Ok((2, 1)));
}

#[test]
fn the_first_id_of_an_epoch_skips_the_seconds_since_the_last() {
    let mut it = Registry::new();
    let ids = [
        (0, 0),
        (9_000, 0),
        (14_500, 1),
        (20_000, 1),
        (0, 2),
        (i64::MAX, 3),
    ]
    .map(|(time, leader_epoch)| {
        it.now = Moment { time, leader_epoch };
        let name = it.log.len();
        it.register(
            &name.to_string(),
            &avro(&format!("{{'type':'int','n':{name}}}")),
        )
        .expect("new")
        .0
    });
    assert_eq!(ids, [1, 2, 8, 9, 10, (1 << 30) + 1]);
}

#[test]
fn sizes_are_bounded() {
    let mut it = Registry::new();
    let large = |nth: usize, bytes| {
        avro(&format!(
            "{{'type':'int','doc':'{nth}{}'}}",
            "x".repeat(bytes)
        ))
    };
    assert_eq!(
        it.register("s", &large(0, 1_000_000)),
        Err(Error::TOO_LARGE)
    );
    it.register("0", &symbols("A")).expect("new");
    let too_deep = (1..200).find(|nth| {
        let references = vec![Reference {
            name: nth.to_string(),
            subject: (nth - 1).to_string(),
            version: 1,
        }];
        it.register(
            &nth.to_string(),
            &Proposal {
                references,
                ..avro("'E'")
            },
        )
        .is_err()
    });
    assert_eq!(too_deep, Some(101));
    it.state.bytes += 64 << 20;
    assert_eq!(it.register("s", &large(0, 0)), Err(Error::NOT_PERMITTED));
    assert_eq!(it.delete("100", false), Ok(vec![1]));
}

/// Every later build must read these. The GUID is the MD5 of the text.
#[test]
fn the_records_keep_their_format() {
    let mut it = Registry::new();
    it.register("s", &avro("'int'")).expect("new");
    it.register("t", &avro("'int'")).expect("new");
    it.delete("t", false).expect("deleted");
    it.set_level(None, Level::FullTransitive);
    it.change(|it| it.set_mode(Some("s"), Some(Mode::ReadOnly), false))
        .expect("set");
    let changes = [
        r#"{"register":{"subject":"s","version":1,"id":1,"schema":{"schema_type":"AVRO","text":"\"int\"","references":[],"guid":"ef524ea1-b91e-7317-3d93-8ade36c1db32","at":{"time":0,"leader_epoch":0}}}}"#,
        r#"{"register":{"subject":"t","version":1,"id":1}}"#,
        r#"{"delete":{"subject":"t","versions":[1],"permanent":false}}"#,
        r#"{"config":{"subject":null,"config":{"compatibility":"FULL_TRANSITIVE"}}}"#,
        r#"{"mode":{"subject":"s","mode":"READONLY"}}"#,
    ];
    let records = (0..).zip(changes).map(|(nth, change)| {
        format!(
            r#"{{"format":1,"token":"{}","after":"{}","change":{change}}}"#,
            Guid(nth + 1),
            Guid(nth)
        )
    });
    assert_eq!(
        Vec::from_iter(it.log.iter().map(|it| String::from_utf8_lossy(it))),
        Vec::from_iter(records)
    );
    assert!(Record::decode(br#"{"format":2}"#).is_err_and(|it| it.contains("a newer build")));
    assert!(Record::decode(&it.log[0][1..]).is_err());
}

proptest::proptest! {
    /// A change that cannot be applied would make the registry unreadable for good.
    #[test]
    fn every_decided_change_can_be_applied(steps in proptest::collection::vec([0..6, 1..4, 1..4, 0..2, 0..2], 0..40)) {
        let mut registry = Registry::new();
        registry.change(|it| it.set_mode(None, Some(Mode::Import), false)).expect("set");
        for [action, version, other, subject, flag] in steps {
            let names = ["a", "b"];
            let (subject, is_permanent) = (names[subject as usize], flag == 1);
            let imported = |id, proposal| Proposal { id: Some(id), version: Some(version), ..proposal };
            let _ = match action {
                0 => registry.delete(subject, is_permanent).map(drop),
                1 => registry.change(|it| it.delete_version(subject, VersionName::Number(version), is_permanent)).map(drop),
                2 | 3 => registry.register(subject, &imported(9, symbols("A"))).map(drop),
                _ => registry.register(subject, &imported(2 * other + flag, referring_to(names[flag as usize], other))).map(drop),
            };
        }
    }
}

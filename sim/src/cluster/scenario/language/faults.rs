//! Reads the lines that begin with `at`.

use super::time;
use crate::cluster::scenario::line::{Line, TextError};
use crate::cluster::scenario::plan::{Cue, Fault, Kind, Plan, Target, UNTIL_END};
use crate::cluster::scenario::workload::QUEUE_GROUPS;

pub const ROLES: [(&str, Target); 4] = [
    ("controller", Target::Controller),
    ("leader", Target::Leader),
    ("follower", Target::Follower),
    ("same", Target::Same),
];
const PLAN_FORM: &str =
    "without the line `sim 3`, a fault is `at MS KIND TARGET for MS value NUMBER`";

/// Reads the rest of a line that begins with `at`. The target `all` gives one fault for each node.
pub fn read(line: &mut Line, plan: &Plan, end_ms: u64) -> Result<Vec<Fault>, TextError> {
    let (at_ms, end_key) = if plan.is_sim_3 {
        (time::read(line, UNTIL_END)?, "the duration")
    } else {
        (line.number("a time in ms", 0, UNTIL_END)?, "chaos_ms")
    };
    if at_ms >= end_ms {
        return Err(line.error(format!(
            "this fault would never strike: faults end at {end_ms} ms; raise {end_key}"
        )));
    }
    let word = line.word("a fault")?;
    let kinds = Vec::from_iter(Kind::ALL.iter().map(|it| it.name()));
    let kind = Kind::named(word).ok_or_else(|| line.unknown(word, "fault", &kinds))?;
    let mut fault = Fault::new(at_ms, kind, Target::Node(0), UNTIL_END, 0);
    check_features(line, plan, &fault)?;
    if !plan.is_sim_3 {
        fault.target = target(line, plan)?;
        check_features(line, plan, &fault)?;
        fault.for_ms = number_after(line, "for", UNTIL_END)?;
        fault.value = number_after(line, "value", u64::MAX)?;
        return line.end().map(|()| vec![fault]);
    }
    let is_for_all = line.take("all");
    if !is_for_all {
        targets(line, plan, &mut fault)?;
    }
    check_reset(line, plan, &fault)?;
    if line.take("for") {
        fault.for_ms = time::read(line, UNTIL_END)?;
    }
    if line.take("value") {
        fault.value = line.number("value", 0, u64::MAX)?;
    }
    if let Some(word) = line.next() {
        return Err(line.error(format!(
            "'{word}' is left over: a fault is `at TIME KIND TARGET [for TIME] [value NUMBER]`"
        )));
    }
    let on_node = |node| Fault {
        target: Target::Node(node),
        ..fault
    };
    Ok(match kind {
        _ if !is_for_all => vec![fault],
        Kind::PowerLoss => vec![Fault {
            kind: Kind::Blackout,
            ..fault
        }],
        // These kinds affect the whole cluster, so one fault is enough.
        Kind::Blackout
        | Kind::RollingRestart
        | Kind::Oracle
        | Kind::LoseQuorum
        | Kind::RestoreCluster
        | Kind::RestoreTopic => vec![fault],
        _ => (0..plan.brokers as usize).map(on_node).collect(),
    })
}

fn check_reset(line: &Line, plan: &Plan, fault: &Fault) -> Result<(), TextError> {
    let is_share_group =
        |key: usize| QUEUE_GROUPS.contains(&plan.workload.coordinator_keys()[key].name());
    match (fault.kind, fault.target) {
        (Kind::ResetQueue, Target::CoordinatorOf(key)) if is_share_group(key) => Ok(()),
        (Kind::ResetQueue, _) => Err(line.error(format!(
            "write `reset-queue coordinator of {}`",
            QUEUE_GROUPS[0]
        ))),
        _ => Ok(()),
    }
}

fn check_features(line: &Line, plan: &Plan, fault: &Fault) -> Result<(), TextError> {
    let missing = fault.needed_features().find(|it| !plan.has_feature(it));
    missing.map_or(Ok(()), |it| {
        Err(line.error(format!("this needs the line `with {it}`")))
    })
}

/// Reads the fault's target, and the other end of a cut if the line names one.
fn targets(line: &mut Line, plan: &Plan, fault: &mut Fault) -> Result<(), TextError> {
    fault.target = target(line, plan)?;
    check_features(line, plan, fault)?;
    let is_member = matches!(fault.target, Target::Member { .. });
    if is_member && !matches!(fault.kind, Kind::Crash | Kind::Stop) {
        return Err(line.error("only crash and stop can strike a member of a group"));
    }
    let has_more = line
        .peek()
        .is_some_and(|it| !["for", "value"].contains(&it));
    if has_more && matches!(fault.kind, Kind::Cut | Kind::CutOneWay) {
        let peer = target(line, plan)?;
        if matches!(peer, Target::Next(_) | Target::Member { .. }) || peer == fault.target {
            return Err(line.error("the other end of a cut is another node, or a role"));
        }
        fault.peer = Some(peer);
    }
    Ok(())
}

fn target(line: &mut Line, plan: &Plan) -> Result<Target, TextError> {
    let word = line.word("a target")?;
    if let Some(node) = word.strip_prefix('n').and_then(|it| it.parse::<u64>().ok()) {
        let last = plan.brokers - 1;
        return if node <= last {
            Ok(Target::Node(node as usize))
        } else {
            Err(line.error(format!("there is no {word}: the nodes are n0 to n{last}")))
        };
    }
    if let Some((name, index)) = word.split_once('/').filter(|_| plan.is_sim_3) {
        return member(line, plan, name, index);
    }
    if plan.is_sim_3 && ["leader", "follower"].contains(&word) && line.take("of") {
        let (topic, index) = partition(line, plan)?;
        return Ok(match word {
            "leader" => Target::LeaderOf { topic, index },
            _ => Target::FollowerOf { topic, index },
        });
    }
    if plan.is_sim_3 && word == "coordinator" {
        return coordinator(line, plan);
    }
    let role = ROLES.iter().find(|it| it.0 == word).map(|it| it.1);
    role.or(Cue::named(word).map(Target::Next)).ok_or_else(|| {
        let roles = ["n0"].into_iter().chain(ROLES.map(|it| it.0));
        let roles = roles.chain(["all", "coordinator"].into_iter().filter(|_| plan.is_sim_3));
        let names = Vec::from_iter(roles.chain(Cue::ALL.iter().map(|it| it.name())));
        line.unknown(word, "target", &names)
    })
}

/// Reads `of NAME`.
fn coordinator(line: &mut Line, plan: &Plan) -> Result<Target, TextError> {
    let keys = plan.workload.coordinator_keys();
    if keys.is_empty() {
        return Err(line.error("this needs a group line, or the line `with transactions`"));
    }
    if !line.take("of") {
        return Err(line.error("write `coordinator of GROUP` or `coordinator of ID`"));
    }
    let name = line.word("a group or a transactional id")?;
    let names = Vec::from_iter(keys.iter().map(|it| it.name()));
    let key = names.iter().position(|it| *it == name);
    key.map(Target::CoordinatorOf)
        .ok_or_else(|| line.unknown(name, "group or transactional id", &names))
}

fn member(line: &Line, plan: &Plan, name: &str, index: &str) -> Result<Target, TextError> {
    let groups = &plan.workload.groups;
    let Some(group) = groups.iter().position(|it| it.name == name) else {
        return Err(line.error(format!(
            "no group is called '{name}'; a partition's nodes are `leader of TOPIC/N` and `follower of TOPIC/N`"
        )));
    };
    let last = groups[group].members as u64 - 1;
    let index = line.parse(index, &format!("a member of {name}"), 0, last)? as usize;
    Ok(Target::Member { group, index })
}

/// Reads `TOPIC/N`. Returns the topic's position in `Workload::topic_names`, and the partition's index.
fn partition(line: &mut Line, plan: &Plan) -> Result<(usize, u32), TextError> {
    let word = line.word("a partition such as orders/0")?;
    let (name, index) = word.split_once('/').unwrap_or((word, ""));
    let names = plan.workload.topic_names();
    let topic = names.iter().position(|it| *it == name);
    let topic = topic.ok_or_else(|| line.unknown(name, "topic", &names))?;
    if index.is_empty() {
        return Err(line.error(format!("name a partition, such as {name}/0")));
    }
    // Only partition 0 of a standard topic can be named, because the seed decides whether there are more.
    let declared = plan.workload.topics.get(topic);
    let partitions = declared.map_or(1, |it| it.partitions);
    let what = format!("a partition of {name}");
    let index = line.parse(index, &what, 0, u64::from(partitions) - 1)?;
    Ok((topic, index as u32))
}

fn number_after(line: &mut Line, keyword: &str, most: u64) -> Result<u64, TextError> {
    match line.next() {
        Some(word) if word == keyword => line.number(keyword, 0, most),
        _ => Err(line.error(format!("'{keyword}' is missing here: {PLAN_FORM}"))),
    }
}

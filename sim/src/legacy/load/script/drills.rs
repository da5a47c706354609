//! The operator waits until the groups are stable (G6), and then begins one drill after another (`check/drill.rs`).

use super::scene::{GROUPS, LATE, MEMBERS, MOST_PARTITIONS, SESSION_MS, Scene};
use crate::disk::faults::FaultKind;
use crate::legacy::check::drill::{Deed, Drill};

/// Drills of a run, if there is time for them.
const DRILLS: u32 = 6;
/// None begins later, microseconds.
const LAST_US: u64 = 30_000_000;
/// A group is stable so long after a drill began, or after the broker last had trouble.
const STABLE_WITHIN_US: u64 = 10_000_000;
/// After trouble, members that nobody is any more may stay in a group for a session, and then make it rebalance.
const SETTLES_US: u64 = SESSION_MS * 1_500;
/// Once the coordinator knows that a member is gone the others have its partitions within this: less than a session.
const HANDOVER_US: u64 = SESSION_MS * 900;

/// What the operator does next.
pub(super) enum Task {
    Waits,
    /// It gives this topic one more partition.
    Grows(usize),
    /// It makes the topic that only regular expressions match.
    Creates,
    Done,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Drills {
    begun: u32,
    /// When it last looked, and the broker's life then.
    looked: (u64, u64),
    /// When it last saw that the broker had trouble.
    troubled_us: u64,
}

impl Drills {
    pub fn next(&mut self, scene: &mut Scene) -> Task {
        let now_us = scene.at.now_us;
        let (looked_us, life) = std::mem::replace(&mut self.looked, (now_us, scene.history.life));
        let troubles = scene.at.troubles;
        let has_stood = troubles.idle_us(now_us) > troubles.idle_us(looked_us);
        // Other clients may keep heartbeats from being read.
        let is_crowded = !scene.history.groups.are_alone && now_us < LAST_US;
        if life != scene.history.life
            || is_crowded
            || has_stood
            || troubles.writes_since(looked_us, now_us)
        {
            self.troubled_us = now_us;
        }
        let groups = &scene.history.groups;
        let since_us = groups.changed_us.max(scene.calm_us);
        let mut sound = (0..GROUPS).filter(|it| !scene.is_damaged(*it));
        let settled_us = self.troubled_us.max(scene.calm_us) + SETTLES_US;
        let mut deeds = groups.drill.iter().flat_map(|it| it.deeds.values());
        let has_death = deeds.any(|it| *it == Deed::Dies);
        match sound.find_map(|it| groups.unstable(it, MEMBERS, since_us.max(settled_us))) {
            Some(why) if self.is_late(scene) => {
                let text = format!("{why} in {:?}", groups.drill);
                scene.history.violate("G6", text);
                Task::Done
            }
            Some(_) => Task::Waits,
            // One who died as the only reader of its topic is missed by nobody, and is a member for a session yet.
            None if has_death && now_us < since_us + SETTLES_US => Task::Waits,
            None => self.begin(scene),
        }
    }

    fn is_late(&self, scene: &Scene) -> bool {
        let (groups, now_us) = (&scene.history.groups, scene.at.now_us);
        let Some(drill) = groups.drill.as_ref().filter(|_| !scene.is_overdue()) else {
            return scene.is_overdue();
        };
        let is_troubled = self.troubled_us + SETTLES_US > groups.changed_us;
        let within_us = drill.within_us.filter(|_| !is_troubled);
        now_us > groups.changed_us.max(self.troubled_us) + within_us.unwrap_or(STABLE_WITHIN_US)
    }

    /// All groups that can be are stable.
    fn begin(&mut self, scene: &mut Scene) -> Task {
        let sound = Vec::from_iter((0..GROUPS).filter(|it| !scene.is_damaged(*it)));
        match scene.history.groups.drill.take() {
            Some(_) => scene.history.mark("drill"),
            None => sound
                .iter()
                .for_each(|_| scene.history.mark("group-converged")),
        }
        if self.begun == DRILLS || sound.is_empty() || scene.at.now_us > LAST_US {
            return Task::Done;
        }
        self.begun += 1;
        let mut drill = Drill {
            group: scene.choice.pick(&sound),
            life: scene.history.life,
            ..Drill::default()
        };
        let (topic, partitions) = (
            scene.choice.below(2) as usize,
            &scene.history.groups.partitions,
        );
        let task = match scene.choice.below(10) {
            0 if partitions[topic] < MOST_PARTITIONS => Task::Grows(topic),
            1 if partitions.len() == LATE => Task::Creates,
            _ => {
                give_orders(&mut drill, scene);
                Task::Waits
            }
        };
        if !scene.is_quiet && scene.choice.chance(2, 5) {
            use FaultKind::{Crash, Pause, PowerLoss};
            let kind = scene.choice.pick(&[Crash, PowerLoss, PowerLoss, Pause]);
            drill.blow = Some((kind, scene.choice.between(1, 5)));
        }
        let groups = &mut scene.history.groups;
        (groups.drill, groups.changed_us) = (Some(drill), scene.at.now_us);
        task
    }
}

/// One member is given a deed, or two. One at least stays.
fn give_orders(drill: &mut Drill, scene: &mut Scene) {
    use Deed::*;
    let group = scene.history.groups.all.entry(drill.group).or_default();
    let (first, mut staying) = (
        scene.choice.below(MEMBERS as u64) as usize,
        MEMBERS - group.absent.len(),
    );
    for slot in (first..).take(scene.choice.between(1, 2) as usize) {
        let (slot, stays) = (slot % MEMBERS, staying == 1);
        let deeds = [
            Leaves,
            Dies,
            Restarts,
            Restarts,
            Freezes,
            Resubscribes,
            Lingers,
            HoldsOn,
            SkipsSync,
        ];
        let deed = match group.absent.contains(&slot) {
            true => Comes,
            false => scene.choice.pick(&deeds[2 * usize::from(stays)..]),
        };
        staying -= usize::from(matches!(deed, Leaves | Dies));
        drill.orders.insert(slot, deed);
    }
    drill.within_us = match Vec::from_iter(drill.orders.values())[..] {
        [Leaves] => Some(HANDOVER_US),
        [Dies] => Some(SESSION_MS * 1_000 + HANDOVER_US),
        _ => None,
    };
}

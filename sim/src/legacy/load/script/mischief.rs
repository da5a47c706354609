//! What a member does besides its protocol: at random while there are faults, and as it is told in a drill.

use super::member::Member;
use super::process::{Fate, Phase, Process, some_topics};
use super::scene::{REBALANCE_MS, SESSION_US, Scene};
use crate::legacy::check::drill::Deed;

impl Member {
    pub(super) fn mischief(&mut self, me: &mut Process, scene: &mut Scene) -> Fate {
        let now_us = scene.at.now_us;
        let is_intruder = me.instance.is_some_and(|it| it != self.slot) && scene.is_calm();
        match scene.choice.below(if scene.is_calm() { 1 } else { 90 }) {
            n if n == 1 || n == 7 || is_intruder => {
                if self.slot == 0 && !scene.is_calm() && scene.choice.chance(1, 3) {
                    self.model(scene).absent.insert(0);
                }
                let most_us = if n == 1 { 2 * SESSION_US } else { 50_000 };
                return Fate::Ends(now_us + scene.choice.between(1, most_us));
            }
            2 | 8 if !me.held.is_empty() => {
                return Fate::Sleeps(now_us + scene.choice.between(SESSION_US / 2, 3 * SESSION_US));
            }
            3 | 4 if me.phase == Phase::Works => self.leave(me, scene),
            5 | 6 if !me.is_classic && me.phase == Phase::Works => self.resubscribe(me, scene),
            _ => {}
        }
        // That a member has not synced is in no record, Kafka's neither: a coordinator that loads does not wait for it.
        if me.is_classic
            && self.does(Deed::SkipsSync, me, scene)
            && me.ordered_in != scene.history.life
        {
            (me.misbehaves, me.phase) = (false, Phase::Joins);
        }
        // A static member that sends heartbeats is waited for until somebody joins, by Kafka too.
        let is_static = me.is_classic && me.instance.is_some();
        if is_static && self.does(Deed::HoldsOn, me, scene) {
            me.misbehaves = now_us < scene.history.groups.changed_us + 2 * REBALANCE_MS * 1_000;
        }
        if self.does(Deed::Lingers, me, scene) {
            me.misbehaves = now_us < scene.history.groups.changed_us + REBALANCE_MS * 600;
        }
        match self.take_order(scene) {
            Some(deed) => self.obey(deed, me, scene),
            None => Fate::GoesOn,
        }
    }

    pub(super) fn take_order(&self, scene: &mut Scene) -> Option<Deed> {
        let groups = &mut scene.history.groups;
        let drill = groups.drill.as_mut().filter(|it| it.group == self.group)?;
        let deed = drill.orders.remove(&self.slot)?;
        drill.deeds.insert(self.slot, deed);
        drill.step();
        groups.changed_us = scene.at.now_us;
        Some(deed)
    }

    /// It is at this deed, and has not been put out for it.
    pub(super) fn does(&self, deed: Deed, me: &Process, scene: &Scene) -> bool {
        let drill = scene.history.groups.drill.as_ref();
        me.misbehaves
            && drill
                .is_some_and(|it| it.group == self.group && it.deeds.get(&self.slot) == Some(&deed))
    }

    /// It neither joins again nor gives a partition up, for now.
    pub(super) fn holds_on(&self, me: &Process, scene: &Scene) -> bool {
        let does = |deed| self.does(deed, me, scene);
        does(Deed::Lingers) || does(Deed::HoldsOn) || (does(Deed::SkipsSync) && !me.is_classic)
    }

    /// In drills it joins with a shorter rebalance timeout than the others, which is not to hurry them.
    pub(super) fn is_hasty(&self) -> bool {
        self.slot == 0
    }

    fn obey(&mut self, deed: Deed, me: &mut Process, scene: &mut Scene) -> Fate {
        let now_us = scene.at.now_us;
        (me.misbehaves, me.ordered_in) = (false, scene.history.life);
        if matches!(deed, Deed::Leaves | Deed::Dies) {
            self.model(scene).absent.insert(self.slot);
        }
        match deed {
            Deed::Dies => return Fate::Ends(now_us),
            Deed::Leaves => self.leave(me, scene),
            Deed::Restarts => {
                self.again = Some(me.started_again());
                match me.is_classic {
                    true => return Fate::Ends(now_us + 1),
                    false => self.leave(me, scene),
                }
            }
            Deed::Freezes => return Fate::Sleeps(now_us + 2 * SESSION_US),
            Deed::Lingers if self.is_hasty() => {}
            Deed::Lingers | Deed::HoldsOn if me.is_classic => me.misbehaves = true,
            // The consumer protocol has no sync. Other topics give it something to hold on to.
            Deed::Lingers | Deed::HoldsOn | Deed::SkipsSync => {
                me.misbehaves = true;
                self.resubscribe(me, scene);
            }
            Deed::Resubscribes => self.resubscribe(me, scene),
            Deed::Comes => {}
        }
        Fate::GoesOn
    }

    fn leave(&self, me: &mut Process, scene: &mut Scene) {
        self.give_up(me, scene);
        (me.phase, me.alive_us) = (Phase::Leaves, None);
    }

    fn resubscribe(&self, me: &mut Process, scene: &mut Scene) {
        (me.topics, me.by_regex) = (some_topics(&mut scene.choice), false);
        (me.subscribed_us, me.is_as_before) = (None, false);
        me.subscriptions += 1;
        if me.is_classic {
            self.give_up(me, scene);
            me.phase = Phase::Joins;
        }
    }
}

//! Generates a random sequence of faults and other actions from a seed.

use {
    super::{
        client::Exit,
        world::{DESK, Layout},
    },
    mosaik_primitives::prng::Prng,
    std::time::Duration,
};

const STEPS: usize = 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Role {
    pub(super) votes: bool,
    pub(super) is_durable: bool,
}

/// One step of a plan. Members are identified by their machine's index.
#[derive(Clone, Copy, Debug)]
pub(super) enum Action {
    Start(usize),
    End(usize, Exit),
    Restart(usize, Exit),
    Pause(usize),
    Resume(usize),
    /// Cuts off the machines in this bit mask from the others. A mask of zero heals the partition.
    Partition(usize),
    /// Runs a short-lived program that writes and exits.
    Script {
        votes: bool,
        exit: Exit,
    },
    /// Backs up this member, writes more data, wipes all writing members, then restores the backup.
    Restore(usize),
}

#[derive(Debug)]
pub(super) struct Plan {
    pub(super) layout: Layout,
    pub(super) roles: Vec<Role>,
    /// The actions, each with a minimum delay before the next. With `None`, the next action runs
    /// immediately, before the group can react.
    pub(super) steps: Vec<(Action, Option<Duration>)>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum State {
    #[default]
    Down,
    Running,
    Paused,
}

fn pick<T: Copy>(random: &mut Prng, choices: &[T]) -> T {
    choices[random.below(choices.len())]
}

impl Plan {
    pub(super) fn new(seed: u64) -> Self {
        let mut random = Prng::new(seed);
        let layout = [Layout::OneMachine, Layout::Lan][(seed % 2) as usize];
        // Choose whether none (0), about half (1) or all (2) of the members have a data directory.
        let durable = random.below(3);
        let roles: Vec<_> = (0..pick(&mut random, &[1, 2, 2, 3, 3, 3, 4, DESK]))
            .map(|member| Role {
                votes: member == 0 || random.below(3) > 0,
                is_durable: random.below(2) < durable,
            })
            .collect();
        let mut states = vec![State::Down; roles.len()];
        let mut steps = Vec::new();
        for (member, state) in states.iter_mut().enumerate() {
            if member == 0 || random.below(4) > 0 {
                *state = State::Running;
                steps.push((Action::Start(member), Some(Duration::ZERO)));
            }
        }
        let mut sides = 0;
        for _ in 0..STEPS {
            let member = random.below(roles.len());
            let exit = pick(
                &mut random,
                &[Exit::Close, Exit::Return, Exit::Kill, Exit::Kill],
            );
            let can_restore = roles[member].votes
                && roles[member].is_durable
                && sides == 0
                && !states.contains(&State::Paused);
            let (action, state) = match (random.below(12), states[member]) {
                (0 | 1, state) => {
                    let votes = random.below(3) > 0;
                    (Action::Script { votes, exit }, state)
                }
                (2..=4, state) if layout == Layout::Lan => {
                    sides = if sides == 0 {
                        random.below(1 << roles.len()) | (1 << member)
                    } else {
                        0
                    };
                    (Action::Partition(sides), state)
                }
                (_, State::Down) => (Action::Start(member), State::Running),
                (5, State::Paused) => (Action::End(member, Exit::Kill), State::Down),
                (_, State::Paused) => (Action::Resume(member), State::Running),
                (5 | 6, _) => (Action::Pause(member), State::Paused),
                (7, state) if can_restore => (Action::Restore(member), state),
                (2 | 8 | 9, state) => (Action::Restart(member, exit), state),
                _ => (Action::End(member, exit), State::Down),
            };
            states[member] = state;
            // Choose how long the fault lasts. After 0 s no timeout has fired, after 3 s an
            // election has started, and after 7 s an unresponsive peer has been declared dead.
            let seconds = pick(&mut random, &[None, Some(0), Some(0), Some(3), Some(7)]);
            steps.push((action, seconds.map(Duration::from_secs)));
        }
        Self {
            layout,
            roles,
            steps,
        }
    }
}

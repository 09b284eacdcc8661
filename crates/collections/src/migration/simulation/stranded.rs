//! Checks the servers' rules for namesakes while programs write, empty, migrate and restore in any
//! order.

use {
    super::*,
    mosaik_primitives::Digest,
    mosaik_state::cluster::namesakes::{Conflict, Summary},
};

fn clear() -> Vec<u8> {
    encode(&Command::Operate(0, ListOperation::Clear)).unwrap()
}

/// Tries a write on a copy, so that the expectation does not repeat the rules.
fn accepts_writes(content: &Content<List>) -> bool {
    let mut copy = World::new(0);
    copy.collections[OLD] = content.clone();
    copy.commit(OLD, &clear())
}

fn check(world: &World, is_restored: bool) -> Result<(), &'static str> {
    let [old, new] = &world.collections;
    let [ours, theirs] = [OLD, NEW].map(|at| Summary::of(IDS[at], &world.collections[at]));
    let refuses =
        |predecessors| ours.is_stranded_by(&IDS[NEW], Some(&new.succession), predecessors);
    let (conflict, has_content) = (ours.conflict(&theirs), old.state.len() > 0);
    let has_moved = new.succession.has_arrived();
    let is_hidden = has_content && accepts_writes(old) && accepts_writes(new);
    if is_hidden && !refuses(&[]) && conflict != Some(Conflict::Stray) {
        Err("a program without the migration misses content")
    } else if is_hidden && new.state.len() > 0 && conflict.is_none() {
        Err("the servers do not report a split name")
    } else if has_content && !has_moved && !ours.is_stranded_by(&Digest::zero(), None, &[]) {
        Err("the servers create a third collection")
    } else if has_content && ours.is_superseded_by(&theirs) {
        Err("a search passes over content")
    } else if refuses(&IDS[..NEW])
        || !has_content && refuses(&[])
        || has_moved && !is_restored && (refuses(&[]) || conflict.is_some())
    {
        Err("a false alarm")
    } else {
        Ok(())
    }
}

fn namesakes(world: &mut World) -> Result<(), &'static str> {
    let (mut backup, mut is_restored) = (empty(), false);
    for _ in 0..60 {
        let to = world.pick(2);
        match world.pick(16) {
            0..=3 => world.write(to),
            4 | 5 => drop(world.commit(to, &clear())),
            6 => backup = world.collections[OLD].clone(),
            7 if to == OLD => (world.collections[OLD], is_restored) = (backup.clone(), true),
            kind => {
                if let Some((to, command)) =
                    world.decide(&world.collections[NEW].clone(), kind == 8)
                {
                    world.commit(to, &command);
                }
            }
        }
        check(world, is_restored)?;
    }
    Ok(())
}

/// Two programs with incompatible values send commands that were decided on any earlier state.
fn types(world: &mut World) -> Result<(), &'static str> {
    let programs = [Schema::of::<u8>(), Schema::of::<String>()];
    for step in 0..30 {
        let schema = &programs[world.pick(2)];
        let command = match if step == 0 { 0 } else { world.pick(5) } {
            0 => Command::Transition(Transition::Retype(schema.declared())),
            1 => Command::Declare(schema.declared()),
            2 => Command::Operate(0, ListOperation::Clear),
            _ => Command::Operate(schema.fingerprint, ListOperation::PushBack(Raw(&[0]))),
        };
        world.commit(OLD, &encode(&command).unwrap());
        let content = &world.collections[OLD];
        if !content
            .state
            .items()
            .all(|item| content.schemas.knows(item.schema()))
        {
            return Err("a value has a type that no program can notice");
        }
        if programs
            .iter()
            .all(|schema| content.schemas.mismatch(schema).is_none())
        {
            return Err("neither program is told");
        }
    }
    Ok(())
}

fn run(seed: u64) -> Result<(), &'static str> {
    namesakes(&mut World::new(seed))?;
    types(&mut World::new(seed))
}

// Guarantees: K5
#[test]
fn content_that_a_program_would_miss_is_always_reported() {
    for seed in seeds() {
        assert_eq!(run(seed), Ok(()), "seed {seed}");
    }
    for fault in [
        "checks-only-new",
        "trusts-any-seal",
        "ignores-stray",
        "ignores-split",
        "retypes-any",
        "forgotten-type",
    ] {
        PLANTED.set(fault);
        assert!((0..2_000).any(|seed| run(seed).is_err()), "{fault}");
    }
}

//! The tasks that run while a member leads.

use {
    super::{
        NAME,
        bank::{Bank, Command, Receipt},
        close_leader, three,
    },
    crate::support::{succeeds, until, within},
    core::time::Duration,
    mosaik::machines::{Error, Member, Outputs, Term},
    parking_lot::Mutex,
    std::sync::Arc,
};

// Guarantees: M4, M5
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_task_follows_the_leader_and_an_earlier_term_has_no_effect() {
    let mut members = three::<Bank>().await;
    let terms = Arc::new(Mutex::new(Vec::<Term<Bank>>::new()));
    for (_, member) in &members {
        let terms = Arc::clone(&terms);
        member.while_leading(move |term| {
            terms.lock().push(term.clone());
            async move {
                // Doubling the balance shows that the task has seen all earlier commands.
                let balance = term.query("ada".into()).await?;
                term.execute(Command::Deposit("ada".into(), balance + 1))
                    .await?;
                term.sleep(Duration::from_millis(1)).await;
                if balance == 0 {
                    return Err(Error::Invalid("the first run fails".into()));
                }
                Ok(())
            }
        });
    }
    let leader = members
        .iter()
        .position(|(_, member)| member.status().role == mosaik::groups::Role::Leader);
    let (node, _) = &members[(leader.unwrap() + 1) % 3];
    let mut receipts = Outputs::<Receipt>::new(node, NAME);
    let mut next = async || {
        let receipt = succeeds("a receipt", receipts.next()).await;
        (receipt.balance, receipt.is_from_leader)
    };
    assert_eq!([next().await, next().await], [(1, true), (3, true)]);

    let before = terms.lock().len();
    close_leader(&mut members).await;
    assert_eq!(next().await, (7, true));
    let (_, member) = &members[0];
    assert_eq!(
        member.execute(Command::Deposit("ada".into(), 1)).await,
        Ok(Some(8))
    );
    assert_eq!(next().await, (8, false));

    // The second leader's term ends while its member stays.
    until("the second term", || terms.lock().len() > before).await;
    let second = terms.lock()[before].clone();
    for (_, member) in &members {
        member.transfer_leadership(None);
    }
    assert_eq!(next().await, (17, true));
    let late = second.execute(Command::Deposit("ada".into(), 100)).await;
    assert_eq!(late, Err(Error::TermEnded));

    // The terms that the test has kept do not keep their members running.
    let (node, member) = members.remove(0);
    drop((member, members.remove(0).1));
    until("the group ends", || node.inspect().groups.is_empty()).await;
    assert_eq!(second.query("ada".into()).await, Err(Error::TermEnded));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_machine_with_its_own_election_timeout_never_goes_quiet() {
    let members = three::<Bank>().await;
    // This one has slower heartbeats and starts later, so it goes quiet after the other would have.
    let open = |(node, _): &(mosaik::Network, _)| Member::<Bank>::new(node, "default").unwrap();
    let defaults: Vec<_> = members.iter().map(open).collect();
    within("three voters", defaults[0].when().resilient(1)).await;
    until("the default is quiet", || defaults[0].status().quiet).await;
    assert!(members.iter().all(|(_, member)| !member.status().quiet));
}

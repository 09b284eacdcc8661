use {
    super::{Queued, submit},
    core::task::{Context, Waker},
    futures::FutureExt,
    mosaik_primitives::prng::Prng,
    std::{
        collections::VecDeque,
        sync::{
            Arc,
            atomic::{AtomicBool, Ordering::Relaxed},
        },
        task::Wake,
    },
    tokio::sync::{Semaphore, mpsc},
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Error {
    Invalid,
    Overloaded,
    Closed,
}

type Answer = Result<u32, Error>;
type Queue<T> = mpsc::Sender<Queued<T, Answer>>;

fn call<T>(queue: &Queue<T>, request: Result<T, Error>) -> impl Future<Output = Answer> + use<T> {
    submit(queue, request, Error::Overloaded, Error::Closed)
}

#[test]
fn requests_outlive_their_futures_and_senders() {
    let (queue, mut queued) = mpsc::channel(2);
    drop(call(&queue, Ok(1)));
    let second = call(&queue, Ok(2));
    drop(queue);
    for expected in [1, 2] {
        let next = queued.try_recv().unwrap();
        assert_eq!(next.0, expected);
        next.answer(Ok(10 * expected));
    }
    assert_eq!(second.now_or_never(), Some(Ok(20)));
}

#[test]
fn refused_requests_fail_at_once_and_are_not_queued() {
    let (queue, mut queued) = mpsc::channel(1);
    let invalid = call(&queue, Err(Error::Invalid));
    assert_eq!(invalid.now_or_never(), Some(Err(Error::Invalid)));
    assert_eq!(call(&queue, Ok(1)).now_or_never(), None);
    let surplus = call(&queue, Ok(2));
    assert_eq!(surplus.now_or_never(), Some(Err(Error::Overloaded)));
    assert_eq!(queued.try_recv().unwrap().0, 1);
    assert!(queued.is_empty());
}

#[test]
fn the_end_of_the_task_fails_sent_waiting_and_later_requests() {
    let (queue, mut queued) = mpsc::channel(2);
    let sent = call(&queue, Ok(1));
    let waiting = call(&queue, Ok(2));
    drop(queued.try_recv().unwrap());
    drop(queued);
    for caller in [sent, waiting, call(&queue, Ok(3))] {
        assert_eq!(caller.now_or_never(), Some(Err(Error::Closed)));
    }
}

#[test]
fn a_request_frees_its_permit_before_its_caller_wakes() {
    struct Caller {
        permits: Arc<Semaphore>,
        has_found_permit: AtomicBool,
    }

    impl Wake for Caller {
        fn wake(self: Arc<Self>) {
            let is_free = self.permits.available_permits() == 1;
            self.has_found_permit.store(is_free, Relaxed);
        }
    }

    let caller = Arc::new(Caller {
        permits: Arc::new(Semaphore::new(1)),
        has_found_permit: AtomicBool::new(false),
    });
    let (queue, mut queued) = mpsc::channel(1);
    let permit = Arc::clone(&caller.permits).try_acquire_owned().unwrap();
    let mut answer = Box::pin(call(&queue, Ok(permit)));
    let waker = Waker::from(Arc::clone(&caller));
    let polled = answer.poll_unpin(&mut Context::from_waker(&waker));
    assert!(polled.is_pending());
    queued.try_recv().unwrap().answer(Ok(0));
    assert!(caller.has_found_permit.load(Relaxed));
}

#[test]
fn each_accepted_request_arrives_once_in_order_and_gets_its_own_answer() {
    for seed in 0..500 {
        let mut random = Prng::new(seed);
        let capacity = 1 + random.below(8);
        let (queue, mut queued) = mpsc::channel(capacity);
        let mut waiting = VecDeque::new();
        let mut callers = Vec::new();
        let mut expected = Vec::new();
        let closes_at = random.below(150) as u32;
        for step in 0..100 {
            if step == closes_at {
                queued.close();
            }
            match random.below(6) {
                0..3 => {
                    let request = expected.len() as u32;
                    callers.push((request, call(&queue, Ok(request))));
                    if step >= closes_at {
                        expected.push(Err(Error::Closed));
                    } else if waiting.len() == capacity {
                        expected.push(Err(Error::Overloaded));
                    } else {
                        // This stands unless the task answers the request.
                        expected.push(Err(Error::Closed));
                        waiting.push_back(request);
                    }
                }
                3 if !callers.is_empty() => drop(callers.swap_remove(random.below(callers.len()))),
                _ => {
                    let next = queued.try_recv().ok();
                    let request = next.as_ref().map(|next| next.0);
                    assert_eq!(request, waiting.pop_front(), "seed {seed}");
                    if let Some(next) = next {
                        let answer = [Ok(step), Err(Error::Invalid)][random.below(2)];
                        expected[next.0 as usize] = answer;
                        next.answer(answer);
                    }
                }
            }
        }
        drop(queued);
        for (request, caller) in callers {
            let answer = Some(expected[request as usize]);
            assert_eq!(caller.now_or_never(), answer, "seed {seed}");
        }
    }
}

//! Tests of the moves between threads.

use std::{io::Write, net::TcpListener, thread::current, time::Duration};

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

use super::{
    GroupKind::{Applier, Connection, ReplicaLoop},
    accounting::{POLLS_PER_SAMPLE, thread_cpu_time},
    balance::{GroupMoves, plan_moves},
    *,
};
use crate::task::{JoinError, oneshot, sleep, spawn, timeout, yield_now};

/// Moves the group of the running task, and returns as soon as that runs there.
async fn move_to(thread: usize) {
    let group = GROUP.with_borrow(Clone::clone).unwrap();
    loop {
        group.thread.store(thread, Relaxed);
        yield_now().await;
        if group.thread.load(Relaxed) == thread {
            return;
        }
    }
}

#[test]
fn groups_leave_a_saturated_thread_and_return_when_the_load_falls() {
    let moves = |to, count| Some(GroupMoves { to, count });
    assert_eq!(plan_moves(&[0.7, 0.0, 0.0], 0, 100), None);
    assert_eq!(plan_moves(&[0.9, 0.5, 0.0], 0, 100), moves(1, 25));
    assert_eq!(plan_moves(&[0.9, 0.7, 0.0], 0, 2), moves(2, 1));
    assert_eq!(plan_moves(&[0.9, 0.8, 0.8], 0, 100), None);
    assert_eq!(plan_moves(&[0.1, 1.0, 0.0], 1, 1), None);
    assert_eq!(plan_moves(&[0.4, 0.3, 0.0], 1, 10), None);
    assert_eq!(plan_moves(&[0.6, 0.2, 0.1], 2, 10), moves(1, 10));
}

#[test]
fn a_task_follows_its_group_and_an_idle_group_returns() {
    serving_runtime(3)
        .unwrap()
        .block_on(movable(Connection, async {
            let first = current().id();
            let child = spawn(async {
                while current().name() != Some("serving-2") {
                    sleep(Duration::from_millis(1)).await;
                }
            });
            while !child.is_finished() {
                move_to(2).await;
            }
            child.await.unwrap();
            while current().id() != first {
                sleep(Duration::from_millis(5)).await;
            }
        }));
}

#[test]
fn a_task_that_is_aborted_on_another_thread_is_gone_when_it_has_been_awaited() {
    serving_runtime(2).unwrap().block_on(async {
        for _ in 0..100 {
            let (moved, state) = oneshot::channel();
            let task = spawn(movable(Connection, async {
                let state = Arc::new(());
                move_to(1).await;
                moved.send(Arc::downgrade(&state)).unwrap();
                pending::<()>().await;
            }));
            let state = state.await.unwrap();
            task.abort();
            assert_eq!(task.await, Err(JoinError::Cancelled));
            assert_eq!(state.strong_count(), 0);
        }
    });
}

#[test]
fn an_output_and_a_panic_on_another_thread_reach_the_caller() {
    serving_runtime(2).unwrap().block_on(async {
        let divide = async |divisor: u32| {
            move_to(1).await;
            6 / divisor
        };
        assert_eq!(spawn(movable(Connection, divide(2))).await, Ok(3));
        assert_eq!(
            spawn(movable(Connection, divide(0))).await,
            Err(JoinError::Panicked)
        );
    });
}

#[test]
fn all_tasks_that_another_thread_wakes_at_once_continue() {
    serving_runtime(2).unwrap().block_on(async {
        let (senders, receivers): (Vec<_>, Vec<_>) = (0..100).map(|_| oneshot::channel()).unzip();
        let (moved, has_moved) = oneshot::channel();
        let group = spawn(movable(Connection, async {
            let tasks = Vec::from_iter(receivers.into_iter().map(|it| {
                spawn(async {
                    move_to(1).await;
                    it.await
                })
            }));
            move_to(1).await;
            moved.send(()).unwrap();
            for task in tasks {
                task.await.unwrap().unwrap();
            }
        }));
        has_moved.await.unwrap();
        senders.into_iter().for_each(|it| it.send(()).unwrap());
        assert_eq!(timeout(Duration::from_secs(30), group).await, Ok(Ok(())));
    });
}

#[test]
fn a_socket_on_another_thread_needs_the_first_one_no_more() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let first = serving_runtime(1).unwrap();
    let near = first.block_on(TcpStream::connect(listener.local_addr().unwrap()));
    let mut socket = MovableSocket::new(near.unwrap());
    let (mut far, _) = listener.accept().unwrap();
    let exchange = async move {
        socket.write_u8(1).await.unwrap();
        far.write_all(&[2]).unwrap();
        socket.read_u8().await.unwrap()
    };
    let second = std::thread::spawn(|| {
        THREAD.set(Some(1));
        let exchange = async { timeout(Duration::from_secs(30), exchange).await };
        single_runtime().unwrap().block_on(exchange)
    });
    assert_eq!(second.join().unwrap(), Ok(2));
}

#[test]
fn the_cpu_time_of_a_group_and_its_tasks_counts_for_its_kind() {
    const POLLS: u32 = 10 * POLLS_PER_SAMPLE;
    const POLL_TIME: Duration = Duration::from_micros(100);
    let work = async {
        for _ in 0..POLLS {
            let end = thread_cpu_time() + POLL_TIME;
            while thread_cpu_time() < end {}
            yield_now().await;
        }
    };
    let group = async { movable(Applier, async { spawn(work).await }).await };
    serving_runtime(2).unwrap().block_on(group).unwrap();
    assert!(Applier.cpu_time() >= POLL_TIME * POLLS * 8 / 10);
    assert_eq!(ReplicaLoop.cpu_time(), Duration::ZERO);
}

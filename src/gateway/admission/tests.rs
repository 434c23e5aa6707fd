use std::{
    net::{IpAddr, Ipv4Addr},
    pin::Pin,
    sync::Arc,
    task::{Context, Waker},
    time::Duration,
};

use futures_util::FutureExt;
use parking_lot::Mutex;

use super::{
    backstop::Backstop,
    fair_queue::{FairQueue, FairShare},
    turns::{PollKind, TurnClass, TurnRequest},
    *,
};
use crate::env::task::{Tasks, block_on, now, yield_now};

const MIB: usize = 1 << 20;
const BUDGET: u64 = 256 << 20;

/// A node with a budget, of which the process uses half.
fn guarded() -> (ClientAdmission, Backstop) {
    let admission = ClientAdmission::new(32 * MIB, Duration::from_secs(5), Clock::system());
    let mut backstop = Backstop::new(admission.clone(), BUDGET);
    backstop.observe(BUDGET / 2, 0);
    (admission, backstop)
}

fn connect(admission: &ClientAdmission, host: u8) -> Arc<ClientAccount> {
    admission.connect(IpAddr::V4(Ipv4Addr::new(10, 0, 0, host)))
}

fn open_stream(account: &Arc<ClientAccount>, class: WorkClass) -> Option<Arc<AdmittedRequest>> {
    let request = account.begin(|| class).ok()?;
    request.begin_stream(class).ok().map(|()| request)
}

/// Opens streams until one is refused.
fn flood(account: &Arc<ClientAccount>, class: WorkClass) -> Vec<Arc<AdmittedRequest>> {
    std::iter::from_fn(|| open_stream(account, class)).collect()
}

fn is_closed(account: &ClientAccount) -> bool {
    account.closed().now_or_never().is_some()
}

#[test]
fn a_request_that_had_little_time_to_wait_times_out_and_shows_no_overload() {
    let is_overload = |patience_ms| {
        let admission = ClientAdmission::new(MIB, Duration::from_millis(100), Clock::system());
        let request = connect(&admission, 1).begin(|| WorkClass::Usual).unwrap();
        let never = std::future::pending::<()>();
        let wait = wait_within(Duration::from_millis(patience_ms), NO_MEMORY, never);
        match block_on(request.scope(wait)) {
            Err(GatewayError::Unavailable(reason)) => matches!(reason, Reason::Overload(_)),
            other => panic!("{other:?}"),
        }
    };
    assert!(!is_overload(0));
    assert!(!is_overload(19));
    assert!(is_overload(20), "a fifth of the node's timeout");
}

#[test]
fn a_calm_connection_is_served_beside_one_that_has_taken_the_allowance() {
    let (admission, _backstop) = guarded();
    let (greedy, calm) = (connect(&admission, 1), connect(&admission, 2));
    let streams = flood(&greedy, WorkClass::Usual);
    let load = admission.load();
    assert!((64..65).contains(&(load.held_bytes >> 20)), "{load:?}");
    assert_eq!((load.refused, load.recently_refused), (1, 1));
    assert!(open_stream(&calm, WorkClass::Usual).is_some());
    assert!(
        greedy.begin(|| WorkClass::Usual).is_ok(),
        "streams and requests count apart"
    );
    drop((streams, greedy, calm));
    assert_eq!(admission.load().held_bytes, 0);
}

#[test]
fn strangers_share_a_small_part() {
    let (admission, _backstop) = guarded();
    let streams = flood(&connect(&admission, 1), WorkClass::Stranger);
    assert_eq!(admission.load().held_bytes >> 20, 4);
    assert_eq!(flood(&connect(&admission, 2), WorkClass::Stranger).len(), 1);
    assert!(flood(&connect(&admission, 3), WorkClass::Usual).len() > 10 * streams.len());
}

#[test]
fn the_measured_memory_lowers_the_allowance_but_never_ends_it() {
    let (admission, mut backstop) = guarded();
    let account = connect(&admission, 1);
    backstop.observe(2 * BUDGET, 1);
    let streams = flood(&account, WorkClass::Usual);
    assert_eq!(admission.load().held_bytes >> 20, 8);
    assert!(open_stream(&account, WorkClass::Urgent).is_some());
    backstop.observe(BUDGET / 2, 2);
    assert!(flood(&account, WorkClass::Usual).len() > 6 * streams.len());
    assert!(!is_closed(&account));
}

#[test]
fn near_the_budget_the_connections_that_hold_most_are_closed() {
    let (admission, mut backstop) = guarded();
    let accounts = [0, 40, 5, 0].map(|mib| {
        let account = connect(&admission, mib as u8);
        (account.charge_output(mib * MIB), account)
    });
    backstop.observe(BUDGET * 9 / 10, 1);
    let closed = accounts.each_ref().map(|(_, account)| is_closed(account));
    assert_eq!(closed, [false, true, false, false]);
    backstop.observe(BUDGET * 9 / 10, 100_000);
    assert_eq!(admission.load().closed, 1, "while its memory returns");
}

#[test]
fn near_the_budget_a_probe_outlasts_older_connections_but_idle_ones_do_not() {
    let (admission, mut backstop) = guarded();
    let busy = || {
        let account = connect(&admission, 1);
        drop(account.begin(|| WorkClass::Usual));
        account
    };
    let calm = busy();
    let idle = Vec::from_iter((0..1_000).map(|_| connect(&admission, 2)));
    let greedy = Vec::from_iter((0..500).map(|_| busy()));
    let (probe, arriving) = (connect(&admission, 3), connect(&admission, 3));
    let _request = probe.begin(|| WorkClass::Urgent);
    backstop.observe(BUDGET * 9 / 10, 1);
    assert!(greedy.iter().all(|account| is_closed(account)) && is_closed(&idle[500]));
    assert_eq!([calm, probe, arriving].map(|it| is_closed(&it)), [false; 3]);
}

#[test]
fn a_shortage_ends_with_the_connections_that_do_not_read() {
    let (admission, mut backstop) = guarded();
    let (stalled, slow) = (connect(&admission, 1), connect(&admission, 2));
    let _unread = [&stalled, &slow].map(|account| account.charge_output(40 * MIB));
    backstop.observe(BUDGET / 2, 3_000_000);
    drop(slow.charge_output(1));
    backstop.observe(BUDGET / 2, 6_000_000);
    assert_eq!([is_closed(&stalled), is_closed(&slow)], [true, false]);
}

#[test]
fn a_connection_whose_response_waits_for_memory_has_not_stalled() {
    let (admission, mut backstop) = guarded();
    let account = connect(&admission, 1);
    let _unread = account.charge_output(80 * MIB);
    let mut search = |seconds: u64| {
        backstop.observe(BUDGET / 2, seconds * 1_000_000);
        is_closed(&account)
    };
    let waiting = account.hold_back();
    assert_eq!([3, 6].map(&mut search), [false, false]);
    drop(waiting);
    assert_eq!([9, 12].map(&mut search), [false, true]);
}

#[test]
fn the_busiest_users_and_addresses_include_closed_connections() {
    let (admission, mut backstop) = guarded();
    for (host, user, requests) in [(1, "calm", 2), (2, "greedy", 50), (3, "greedy", 70)] {
        let account = connect(&admission, host);
        account.set_user(user);
        (0..requests).for_each(|_| drop(account.begin(|| WorkClass::Usual)));
    }
    let requests = |loads: Vec<ClientLoad>| {
        Vec::from_iter(
            loads
                .iter()
                .map(|it| format!("{} {}", it.name, it.requests)),
        )
    };
    assert_eq!(
        requests(admission.busiest().users),
        ["greedy 120", "calm 2"]
    );
    assert_eq!(requests(admission.busiest().addresses)[0], "10.0.0.3 70");
    let now_us = admission.0.clock.now_us();
    (1..=2).for_each(|minutes| backstop.observe(0, now_us + minutes * 60_000_000));
    assert!(admission.busiest().users.is_empty());
}

/// Returns the order in which waiters for the whole of a pool are served.
fn served(waiters: &[&FairShare]) -> Vec<usize> {
    type Waiter<'a> = Option<Pin<Box<dyn Future<Output = Grant> + 'a>>>;
    let pool = FairPool::new(1, QueueKind::Writes);
    let mut held = pool.take(&FairShare::default(), 1).now_or_never();
    let mut waiting: Vec<Waiter<'_>> = Vec::new();
    for share in waiters {
        let mut waiter = Box::pin(pool.take(share, 1));
        assert!(waiter.as_mut().now_or_never().is_none());
        waiting.push(Some(waiter));
    }
    let next = |_| {
        held = None;
        let granted = |waiter: &mut Waiter<'_>| {
            held = waiter.as_mut().and_then(FutureExt::now_or_never);
            waiter.take_if(|_| held.is_some()).is_some()
        };
        waiting.iter_mut().position(granted).expect("one is served")
    };
    (0..waiters.len()).map(next).collect()
}

#[test]
fn connections_take_turns_and_so_do_users() {
    let (admission, _backstop) = guarded();
    let [a, b, c] = [1, 2, 3].map(|host| connect(&admission, host));
    let waiters = [&a, &a, &a, &b, &b, &c, &c].map(|account| &*account.share);
    assert_eq!(served(&waiters), [0, 3, 5, 1, 4, 6, 2]);
    let [a, b, c] = [1, 2, 3].map(|host| connect(&admission, host));
    for (account, user) in [(&a, "many"), (&b, "many"), (&c, "one")] {
        account.set_user(user);
    }
    let waiters = [&a, &a, &b, &b, &c, &c, &c].map(|account| &*account.share);
    assert_eq!(served(&waiters), [4, 0, 2, 5, 6, 1, 3]);
}

#[test]
fn a_calm_user_passes_the_connections_of_another_that_came_together() {
    let (admission, _backstop) = guarded();
    let mut queue = FairQueue::new(QueueKind::SmallTurns);
    let accounts = Vec::from_iter((0..=100).map(|host| connect(&admission, host)));
    let (calm, greedy) = accounts.split_first().unwrap();
    greedy.iter().for_each(|it| it.set_user("greedy"));
    let ask = |queue: &mut FairQueue<u64>, account: &ClientAccount| {
        let place = queue.place(&account.share, 1_000);
        queue.insert(place, account.number);
    };
    greedy.iter().for_each(|it| ask(&mut queue, it));
    for _ in 0..50 {
        assert_ne!(queue.pop_if(|_| true), Some(calm.number));
        ask(&mut queue, calm);
        assert_eq!(queue.pop_if(|_| true), Some(calm.number));
    }
}

#[test]
fn a_connection_that_has_asked_little_passes_the_busy_ones_a_few_times() {
    let (admission, _backstop) = guarded();
    let mut queue = FairQueue::new(QueueKind::SmallTurns);
    let accounts = Vec::from_iter((0..=100).map(|host| connect(&admission, host)));
    let ask = |queue: &mut FairQueue<usize>, at: usize| {
        let place = queue.place_with_credit(&accounts[at].share, 10, 50);
        queue.insert(place, at);
    };
    (0..=100).for_each(|at| ask(&mut queue, at));
    for _ in 0..1_000 {
        if let Some(busy @ 1..) = queue.pop_if(|_| true) {
            ask(&mut queue, busy);
        }
    }
    let passes = |_: &usize| {
        ask(&mut queue, 0);
        queue.pop_if(|_| true) == Some(0)
    };
    let count = (0..100).take_while(passes).count();
    assert!((4..=6).contains(&count), "{count}");
}

#[test]
fn new_connections_starve_no_costly_waiter() {
    let mut queue = FairQueue::new(QueueKind::Messages);
    let ask = |queue: &mut FairQueue<usize>, cost| {
        let place = queue.place(&FairShare::default(), cost);
        queue.insert(place, cost);
    };
    [10_000, 100, 100]
        .into_iter()
        .for_each(|cost| ask(&mut queue, cost));
    let is_served = |_| {
        ask(&mut queue, 100);
        queue.pop_if(|_| true) == Some(10_000)
    };
    assert!((0..1_000).any(is_served));
}

#[test]
fn a_waiter_that_gives_up_is_no_longer_in_the_way() {
    let pool = FairPool::new(10, QueueKind::Writes);
    let share = FairShare::default();
    let _held = pool.take(&share, 5).now_or_never();
    let [mut large, mut small] = [10, 1].map(|amount| Box::pin(pool.take(&share, amount)));
    assert!(large.as_mut().now_or_never().is_none());
    assert!(small.as_mut().now_or_never().is_none());
    drop(large);
    assert!(small.now_or_never().is_some());
    assert_eq!((pool.used(), pool.waiting()), (5, 0));
}

/// Starts a task of a connection whose only poll takes some time, and then counts itself as `done`.
fn spawn_work(tasks: &mut Tasks, account: &Arc<ClientAccount>, done: &Arc<Mutex<usize>>) {
    let done = done.clone();
    tasks.spawn(account.clone().task(async move {
        let began = now();
        while now() - began < Duration::from_micros(300) {}
        *done.lock() += 1;
    }));
}

/// Returns a connection that has made one request of this class and size.
fn known(admission: &ClientAdmission, class: WorkClass, bytes: usize) -> Arc<ClientAccount> {
    let account = connect(admission, 1);
    account.begin(|| class).unwrap().receive(bytes, 0).unwrap();
    account
}

#[tokio::test]
async fn other_tasks_and_calm_clients_run_between_the_slices_of_a_burst() {
    let (admission, _backstop) = guarded();
    let [greedy, calm] = [(); 2].map(|()| known(&admission, WorkClass::Usual, 0));
    let (done, mut burst) = (Arc::default(), Tasks::default());
    (0..500).for_each(|_| spawn_work(&mut burst, &greedy, &done));
    while admission.load().waiting < 400 {
        yield_now().await;
    }
    calm.task(async {}).await;
    assert!(*done.lock() < 100, "{done:?}");
    burst.join().await;
    assert_eq!((*done.lock(), admission.load().waiting), (500, 0));
}

#[test]
fn polls_need_no_turns_while_other_work_has_the_thread_between_them() {
    let polls_without_a_wait = |gap_us| {
        let (turns, share) = (Turns::default(), FairShare::default());
        let request = TurnRequest {
            share: &share,
            class: TurnClass::Small,
            kind: PollKind::Usual,
        };
        let (mut began, time) = (now(), Duration::from_micros(100));
        let cx = &mut Context::from_waker(Waker::noop());
        let poll = |_: &usize| {
            let turn = turns.poll_turn(&mut None, &request, cx);
            began += time + Duration::from_micros(gap_us);
            turn.map(|turn| turns.count(turn, began, time)).is_ready()
        };
        (0..1_000).take_while(poll).count()
    };
    assert_eq!([0, 100].map(polls_without_a_wait), [20, 1_000]);
}

#[test]
fn each_class_passes_the_many_connections_of_another_and_starves_none() {
    use WorkClass::{Urgent, Usual};
    let kinds = [
        None,
        Some((Usual, MIB)),
        Some((Usual, 0)),
        Some((Urgent, 0)),
    ];
    let pairs = kinds
        .iter()
        .flat_map(|many| kinds.iter().map(move |one| (many, one)));
    for (many, one) in pairs.filter(|(many, one)| many != one) {
        block_on(async {
            let (admission, _backstop) = guarded();
            let open = |kind: &Option<_>| match *kind {
                Some((class, bytes)) => known(&admission, class, bytes),
                None => connect(&admission, 1),
            };
            let (done, mut burst) = (Arc::default(), Tasks::default());
            (0..300).for_each(|_| spawn_work(&mut burst, &open(many), &done));
            while admission.load().waiting < 200 {
                yield_now().await;
            }
            let calm = open(one);
            for _ in 0..10 {
                calm.clone().task(async {}).await;
            }
            assert!(*done.lock() < 200, "{many:?} {one:?}: {done:?}");
            burst.join().await;
        });
    }
}

#[tokio::test]
async fn the_turns_go_on_when_any_waiters_are_cancelled() {
    let (admission, _backstop) = guarded();
    let (account, done) = (connect(&admission, 1), Arc::default());
    let mut groups = Vec::from_iter((0..100).map(|_| Tasks::default()));
    groups
        .iter_mut()
        .for_each(|it| spawn_work(it, &account, &done));
    let first = groups.remove(50);
    // The last waiter is the opener.
    while groups.pop().is_some() {
        yield_now().await;
    }
    first.join().await;
    account.task(async {}).await;
    assert_eq!(admission.load().waiting, 0);
}

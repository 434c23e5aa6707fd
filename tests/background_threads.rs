//! The threads for background work. They belong to the whole process, so this test is a program of its own.

use rustix::process::getpriority_process;
use sisyphus_env::{
    start_background_threads,
    task::{Tasks, oneshot, spawn},
};

#[test]
fn background_tasks_and_their_children_alone_have_a_lower_priority() {
    let nice = || getpriority_process(None).unwrap();
    let before = nice();
    start_background_threads(1).unwrap();
    let (sender, receiver) = oneshot::channel();
    let mut tasks = Tasks::default();
    tasks.spawn_background(async move {
        let child = spawn(async move { nice() }).await.unwrap();
        sender.send([nice(), child]).unwrap();
    });
    let has_thread_priorities = cfg!(all(target_os = "linux", not(feature = "portable")));
    let increase = if has_thread_priorities { 5 } else { 0 };
    assert_eq!(
        receiver.blocking_recv(),
        Ok([(before + increase).min(19); 2])
    );
    assert_eq!(nice(), before);
}

//! Checks what follows from each kind of failure. The clock is paused, so no test waits.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use quorate_tasks::{Cause, Consequence, End, Supervisor, Task, joined, spawn, spawn_thread};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

const HOUR: Duration = Duration::from_secs(3_600);

fn supervisor() -> Supervisor {
    let supervisor = Supervisor::default();
    supervisor.adopt_thread();
    supervisor
}

fn bug() {
    panic!("a bug with alice's address");
}

async fn is_fatal(supervisor: &Supervisor) -> bool {
    timeout(HOUR, supervisor.fatal()).await.is_ok()
}

/// The seconds between the next starts of a task.
async fn pauses(starts: &mut mpsc::UnboundedReceiver<Instant>, count: usize) -> Vec<u64> {
    let mut times = Vec::new();
    while times.len() <= count {
        times.push(starts.recv().await.unwrap());
    }
    let pauses = times.windows(2).map(|pair| (pair[1] - pair[0]).as_secs());
    pauses.collect()
}

#[tokio::test(start_paused = true)]
async fn a_loop_that_panics_is_restarted_with_growing_pauses_and_never_ends_the_node() {
    let supervisor = supervisor();
    let (started, mut starts) = mpsc::unbounded_channel();
    let task = Task::restarted(&started, |started| async move {
        started.send(Instant::now()).unwrap();
        bug();
    });
    spawn("screening", task);
    assert_eq!(pauses(&mut starts, 8).await, [1, 2, 4, 8, 16, 32, 60, 60]);
    assert_eq!(
        supervisor.failures()[0].to_string(),
        "the task \"screening\" panicked (9 failures so far), and is restarted 60 s later"
    );
    assert!(!is_fatal(&supervisor).await);
}

#[tokio::test(start_paused = true)]
async fn a_loop_that_returns_is_restarted_and_a_long_run_resets_its_pause() {
    let supervisor = supervisor();
    let (started, mut starts) = mpsc::unbounded_channel();
    let lifetimes = Arc::new(std::sync::Mutex::new([0, 0, 0, 600, 0].into_iter()));
    let task = Task::restarted(&started, move |started| {
        started.send(Instant::now()).unwrap();
        let seconds = lifetimes.lock().unwrap().next().unwrap_or(3_600);
        sleep(Duration::from_secs(seconds))
    });
    spawn("index", task);
    assert_eq!(pauses(&mut starts, 5).await, [1, 2, 4, 600 + 1, 2]);
    assert_eq!(supervisor.failures()[0].cause, Cause::EndedEarly);
}

#[tokio::test(start_paused = true)]
async fn a_vital_task_ends_the_node_when_it_panics_or_returns() {
    let supervisor = supervisor();
    spawn("answer", Task::vital(async { End::Done })).await;
    assert!(!is_fatal(&supervisor).await);
    spawn("follower", Task::vital(async {})).await;
    spawn("driver", Task::vital(async { bug() })).await;
    let first = supervisor.fatal().await;
    assert_eq!((first.task, first.cause), ("follower", Cause::EndedEarly));
    let driver = &supervisor.failures()[0];
    assert_eq!(driver.cause, Cause::Panicked);
    assert_eq!(driver.consequence, Consequence::NodeEnds);
}

#[tokio::test]
async fn a_thread_that_panics_ends_the_node() {
    let supervisor = supervisor();
    spawn_thread("store", || {}).unwrap().join().unwrap();
    assert_eq!(supervisor.failures(), []);
    spawn_thread("replica", bug).unwrap();
    assert_eq!(supervisor.fatal().await.task, "replica");
}

#[tokio::test(start_paused = true)]
async fn a_job_gives_its_result_and_only_its_panic_is_reported() {
    let supervisor = supervisor();
    assert_eq!(spawn("call", Task::job(async { 7 })).await, Some(7));
    assert_eq!(supervisor.failures(), []);
    assert_eq!(spawn("call", Task::job(async { bug() })).await, None);
    let report = supervisor.failures()[0].to_string();
    assert!(report.contains("\"call\" panicked") && !report.contains("alice"));
    assert!(!is_fatal(&supervisor).await);
}

#[tokio::test(start_paused = true)]
async fn a_panic_in_a_join_set_is_that_of_its_owner() {
    let supervisor = supervisor();
    let owner = async {
        let mut parts = JoinSet::from_iter([async { bug() }]);
        parts.join_next().await.and_then(joined)
    };
    spawn("callback", Task::job(owner)).await;
    assert_eq!(supervisor.failures()[0].task, "callback");
}

#[tokio::test(start_paused = true)]
async fn the_end_of_an_owner_or_of_the_node_is_no_failure() {
    let supervisor = supervisor();
    let (alive, ended) = oneshot::channel::<()>();
    let follower = async move {
        let _alive = alive;
        pending::<()>().await;
    };
    drop(spawn("follower", Task::vital(follower)).owned());
    assert!(ended.await.is_err());
    spawn("exporter", Task::restarted(&(), |()| async { End::Done })).await;
    supervisor.close();
    spawn("index", Task::restarted(&(), |()| async {})).await;
    spawn("server", Task::vital(async {})).await;
    assert_eq!(supervisor.failures(), []);
    // Nobody else would end a node whose driver panics while it shuts down.
    spawn("driver", Task::vital(async { bug() })).await;
    assert!(is_fatal(&supervisor).await);
}

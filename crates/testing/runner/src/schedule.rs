//! Runs as many tests at once as keep the cores busy.

use std::os::unix::process::CommandExt as _;
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use rustix::process::{Pid, WaitId, WaitIdOptions, getpriority_process, waitid};
use tempfile::NamedTempFile;

use crate::list::{DOCTESTS, Test};
use crate::scratch::watchdog;

/// The time over which the use of the cores is measured before one more test starts.
const WINDOW: Duration = Duration::from_millis(300);

/// Waiting tests may all wake up together, so their number has a limit.
const MOST_PER_CORE: usize = 5;

/// The unit of CPU time in /proc.
const TICK: Duration = Duration::from_millis(10);

/// A test that takes longer than this is named in the progress output.
const NOTABLE: Duration = Duration::from_secs(5);

pub(crate) struct Ended {
    pub(crate) name: String,
    /// The number of tests that passed, which exceeds 1 only for the doctests.
    pub(crate) passed: usize,
    /// The output of a test that failed.
    pub(crate) failure: Option<String>,
    pub(crate) wall: Duration,
    /// The CPU time of the test and of the processes that it has waited for.
    pub(crate) cpu: Duration,
}

struct Running {
    name: String,
    child: Child,
    /// Ends the test's process group, so that no node outlives its test.
    watchdog: Child,
    /// A pipe would stay open as long as any process that the test has started.
    output: NamedTempFile,
    began: Instant,
}

pub(crate) fn run(tests: Vec<Test>, jobs: Option<usize>, timeout: Duration) -> Result<Vec<Ended>> {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let (least, most) = jobs.map_or((cores + 1, MOST_PER_CORE * cores), |it| (it, it));
    let (total, mut waiting) = (tests.len(), tests.into_iter());
    let (mut running, mut ended) = (Vec::<Running>::new(), Vec::new());
    let (mut window, mut idle) = (Instant::now(), idle_time());
    while ended.len() < total {
        let (mut wanted, mut spare) = (least, 0);
        if window.elapsed() >= WINDOW {
            let before = std::mem::replace(&mut idle, idle_time());
            if idle.saturating_sub(before) > window.elapsed() / 2 {
                wanted = (running.len() + 1).clamp(least, most);
            }
            window = Instant::now();
        }
        for test in running.extract_if(.., |it| it.has_exited() || it.began.elapsed() > timeout) {
            let test = test.end()?;
            if test.failure.is_some() || test.wall > NOTABLE {
                let (result, seconds) = (test.result(), test.wall.as_secs());
                let number = ended.len() + 1;
                println!("[{number:4}/{total}] {result} {seconds:3} s  {}", test.name);
            }
            // A quick test has not used the idle time for which it was started.
            if test.wall < WINDOW {
                spare += 1;
            }
            ended.push(test);
        }
        let free = wanted.saturating_sub(running.len()).max(spare);
        for test in waiting.by_ref().take(free) {
            running.push(Running::start(test)?);
        }
        std::thread::sleep(TICK);
    }
    Ok(ended)
}

impl Ended {
    pub(crate) fn result(&self) -> &'static str {
        match self.failure {
            Some(_) => "FAILED",
            None => "passed",
        }
    }
}

impl Running {
    fn start(mut test: Test) -> Result<Self> {
        let output = NamedTempFile::new()?;
        let watchdog = watchdog("kill -KILL 0").spawn()?;
        let child = (test.command.stdin(Stdio::null()))
            .process_group(watchdog.id().cast_signed())
            .stdout(output.as_file().try_clone()?)
            .stderr(output.as_file().try_clone()?)
            .spawn()
            .with_context(|| format!("cannot start {}", test.name))?;
        Ok(Self {
            name: test.name,
            child,
            watchdog,
            output,
            began: Instant::now(),
        })
    }

    /// Leaves the process in /proc, where its CPU time can still be read.
    fn has_exited(&self) -> bool {
        let options = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
        let status = waitid(WaitId::Pid(Pid::from_child(&self.child)), options);
        !matches!(status, Ok(None))
    }

    fn end(mut self) -> Result<Ended> {
        // These fields are the user and system time of the process and of its children.
        let stat = format!("/proc/{}/stat", self.child.id());
        let (cpu, wall) = (sum_of_times(&stat, &[13, 14, 15, 16]), self.began.elapsed());
        let hangs = !self.has_exited();
        self.watchdog.wait()?;
        let status = self.child.wait()?;
        let output = std::fs::read(self.output.path())?;
        let output = String::from_utf8_lossy(&output);
        let counts = output.split("test result: ok. ").skip(1);
        let counts = counts.filter_map(|it| it.split(' ').next()?.parse::<usize>().ok());
        let passed = match self.name == DOCTESTS {
            true => counts.sum(),
            // Earlier results come from processes that the test has started.
            false => counts.last().unwrap_or(0),
        };
        let why = match (status.success(), passed) {
            (true, 1..) => None,
            (true, 0) => Some("exited without a result".into()),
            _ if hangs => Some(format!("did not end within {} s", wall.as_secs())),
            _ => Some(format!("ended with {status}")),
        };
        Ok(Ended {
            name: self.name,
            passed: if why.is_some() { 0 } else { passed },
            failure: why.map(|why| format!("{output}\nThe test {why}.")),
            wall,
            cpu,
        })
    }
}

/// The time that all cores have spent on work of low priority, idle, or waiting for a disk.
fn idle_time() -> Duration {
    // Under `nice`, the work of low priority includes the tests themselves.
    let is_nice = getpriority_process(None).is_ok_and(|it| it > 0);
    sum_of_times("/proc/stat", if is_nice { &[4, 5] } else { &[2, 4, 5] })
}

fn sum_of_times(file: &str, fields: &[usize]) -> Duration {
    let text = std::fs::read_to_string(file).unwrap_or_default();
    let field = |at: &usize| text.split_whitespace().nth(*at)?.parse::<f64>().ok();
    TICK.mul_f64(
        fields
            .iter()
            .filter_map(field)
            .fold(0.0, |sum, it| sum + it),
    )
}

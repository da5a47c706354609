//! Runs the user's shell commands around the application: `--before`, `--after` and the queries.
//!
//! They get the addresses that have no relay, so their requests meet no fault, and the history does not see them.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::time::{Instant, sleep, timeout};

use crate::app::Environment;
use crate::cluster::log_end;
use crate::error::ChaosError;
use crate::process::Process;
use crate::scratch;

const SHELL: &str = "/bin/sh";
/// Runs `$1`, prints its exit code, and stays, so that the guard spares the daemons that it has started.
const STAYING: &str = r#"/bin/sh -c "$1" < /dev/null >&2; echo $?; read -r _"#;
const QUERY_TIMEOUT: Duration = Duration::from_secs(60);
/// For so long a query that fails is repeated. The application may have locked its database.
const QUERY_RETRIES: Duration = Duration::from_secs(5);
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// What each query has printed, by its name. The files have no path any more.
pub type Printed = BTreeMap<String, Arc<File>>;

pub struct Scripts {
    environment: Environment,
    /// Where the output of queries goes.
    folder: PathBuf,
    /// The scripts that may still have processes.
    running: RefCell<Vec<Rc<Process>>>,
}

impl Scripts {
    pub fn new(environment: Environment, folder: &Path) -> Scripts {
        Scripts {
            environment,
            folder: folder.into(),
            running: RefCell::default(),
        }
    }

    fn spawn(&self, command: &mut tokio::process::Command) -> Result<Rc<Process>, ChaosError> {
        let process =
            Process::spawn(command).map_err(ChaosError::io(format!("cannot run {SHELL}")))?;
        let mut running = self.running.borrow_mut();
        running.retain(|it| it.is_running());
        running.push(process.clone());
        Ok(process)
    }

    /// Runs the command of `--before` or `--after`, and returns its exit code. Its daemons live until [`Scripts::end`].
    pub async fn run(&self, script: &OsStr) -> Result<u8, ChaosError> {
        let mut command = self.environment.command(SHELL);
        command.args(["-c", STAYING, "sh"]).arg(script);
        let process = self.spawn(command.stdin(Stdio::piped()).stdout(Stdio::piped()))?;
        let mut line = String::new();
        if let Some(out) = process.take_stdout() {
            // Without a line, a signal has ended the shell.
            let _ = BufReader::new(out).read_line(&mut line).await;
        }
        Ok(line.trim().parse().unwrap_or(u8::MAX))
    }

    pub async fn query(&self, name: &str, script: &str) -> Result<Arc<File>, ChaosError> {
        let deadline = Instant::now() + QUERY_RETRIES;
        loop {
            match self.query_once(script).await? {
                Ok(file) => return Ok(Arc::new(file)),
                Err(_) if Instant::now() < deadline => sleep(RETRY_PAUSE).await,
                Err(why) => return Err(ChaosError::Failed(format!("the query {name} {why}"))),
            }
        }
    }

    /// Returns the query's output, or how it has failed.
    async fn query_once(&self, script: &str) -> Result<Result<File, String>, ChaosError> {
        let token = scratch::token()?;
        let paths = ["out", "err"].map(|it| self.folder.join(format!("{token}.{it}")));
        let create = |path: &PathBuf| {
            let file = File::create_new(path).and_then(|it| Ok((it.try_clone()?, it)));
            file.map_err(ChaosError::io(path.display()))
        };
        let ((out, printed), (errors, _)) = (create(&paths[0])?, create(&paths[1])?);
        let mut command = self.environment.command(SHELL);
        command.args(["-c", script]).stdin(Stdio::null());
        let process = self.spawn(command.stdout(out).stderr(errors))?;
        let outcome = match timeout(QUERY_TIMEOUT, process.exited()).await {
            Ok(0) => Ok(printed),
            Ok(code) => Err(format!(
                "has ended with exit code {code}:\n{}",
                log_end(&paths[1])
            )),
            Err(_) => Err(format!(
                "has not ended within {} s",
                QUERY_TIMEOUT.as_secs()
            )),
        };
        process.kill().await;
        // The run's directory is removed anyway.
        paths.iter().for_each(|it| _ = fs::remove_file(it));
        Ok(outcome)
    }

    /// Kills whatever the scripts have left running.
    pub async fn end(&self) {
        for process in self.running.take() {
            process.kill().await;
        }
    }
}

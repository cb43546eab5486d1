//! `quorate ui` serves the web pages and the HTTP API on the loopback interface, for a single user.

use std::process::{Command, Stdio};

use clap::Args;
use quorate_ui::{JaegerArg, Ui};

use crate::failure::Outcome;
use crate::output::Out;
use crate::remote::RemoteArgs;
use crate::signals;

const EXAMPLES: &str = "\
Examples:
  quorate ui
  quorate ui --node node3 --jaeger-url http://localhost:16686
  quorate ui --port 8000 --no-open        for use with `ssh -L 8000:127.0.0.1:8000`

The server listens on 127.0.0.1 only. It calls the node with the context's operator certificate,
or with the client certificate if the context has no operator certificate. The printed link
works only once. Use the printed token for curl or for a second browser.";

/// Show the cluster in a browser, and serve its HTTP API locally
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct UiArgs {
    /// The port to listen on. 0 picks a free port
    #[arg(long, default_value_t = 0)]
    port: u16,

    /// Print the link, but do not open a browser
    #[arg(long)]
    no_open: bool,

    #[command(flatten)]
    jaeger: JaegerArg,

    #[command(flatten)]
    remote: RemoteArgs,
}

pub(crate) async fn run(args: UiArgs, out: Out) -> Outcome {
    let told_to_stop = signals::until_told_to_stop();
    let mut target = args.remote.trustee()?;
    if args.remote.account.is_some() || args.remote.cluster_id.is_some() {
        target = args.remote.choose(target)?;
    }
    let ui = Ui::start(target, args.port, args.jaeger.jaeger_url).await?;
    out.json(&ui.json());
    out.line(format!("open (once)  {}", out.bold(&ui.link)));
    out.line(format!(
        "or           curl -H 'Authorization: Bearer {}' {}/v1/ballots",
        ui.token, ui.url
    ));
    out.line("Press Ctrl-C to stop.");
    if !args.no_open && out.is_live() {
        open(ui.link.clone());
    }
    told_to_stop.await;
    Ok(())
}

/// Opens the desktop's browser, if there is one: a text browser would use the link up unseen.
fn open(link: String) {
    let has_desktop = ["DISPLAY", "WAYLAND_DISPLAY"]
        .iter()
        .any(|name| std::env::var_os(name).is_some());
    let program = match cfg!(target_os = "macos") {
        true => "open",
        false if has_desktop => "xdg-open",
        false => return,
    };
    std::thread::spawn(move || {
        Command::new(program)
            .arg(link)
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .status()
    });
}

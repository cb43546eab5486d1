//! Finds the account of a node's configuration file, and the configuration file of an account.

use std::path::{Path, PathBuf};

use clap::Args;

use crate::contexts::{Context, Contexts};
use crate::failure::{Failure, Outcome};
use crate::output::Out;
use crate::reasons;
use crate::{config_file, files};

const FILE: &str = "config.toml";

/// The flags of a command that works on the files of one account.
#[derive(Clone, Debug, Args)]
pub struct ConfigFlags {
    /// The node's configuration file
    #[arg(short, long, value_name = "FILE", required_unless_present = "account")]
    pub config: Option<PathBuf>,

    /// Use the configuration of this account, if the trustee runs several
    #[arg(long, value_name = "NAME")]
    pub account: Option<String>,
}

impl ConfigFlags {
    /// The configuration that the flags select.
    ///
    /// # Errors
    /// As [`select`].
    pub fn path(&self) -> Outcome<PathBuf> {
        select(self.config.as_deref(), self.account.as_deref())
    }

    /// The same for a command that leaves the other accounts out, and must say so.
    ///
    /// # Errors
    /// As [`select`].
    pub fn only(&self, out: Out) -> Outcome<PathBuf> {
        self.path().inspect(|it| name_the_rest(it, out))
    }
}

/// The flags of a command that only reads the files of one account, or of all accounts.
#[derive(Clone, Debug, Args)]
pub struct ReadingFlags {
    /// The node's configuration file [default: those of all accounts that were set up on this
    /// machine]
    #[arg(short, long, value_name = "FILE")]
    pub config: Option<PathBuf>,

    /// Use the configuration of this account, if the trustee runs several
    #[arg(long, value_name = "NAME")]
    pub account: Option<String>,
}

impl ReadingFlags {
    /// The accounts to cover. The list is empty if a flag names one, or if there is only one.
    ///
    /// # Errors
    /// As [`first`].
    pub fn accounts_to_cover(&self) -> Outcome<Vec<String>> {
        if self.config.is_some() || self.account.is_some() {
            return Ok(Vec::new());
        }
        let accounts = all(&first()?);
        if accounts.len() == 1 {
            return Ok(Vec::new());
        }
        Ok(accounts.into_iter().filter_map(|(name, _)| name).collect())
    }

    /// As [`ConfigFlags::only`].
    ///
    /// # Errors
    /// As [`select`].
    pub fn only(self, out: Out) -> Outcome<PathBuf> {
        let Self { config, account } = self;
        ConfigFlags { config, account }.only(out)
    }
}

/// Like [`ConfigFlags::only`], for a command that also works without a configuration.
///
/// # Errors
/// As [`select`].
pub fn optional(
    config: Option<PathBuf>,
    account: Option<String>,
    out: Out,
) -> Outcome<Option<PathBuf>> {
    let is_given = config.is_some() || account.is_some();
    is_given
        .then(|| ConfigFlags { config, account }.only(out))
        .transpose()
}

/// A setting of the file that is a string.
pub fn setting(config: &Path, key: &str) -> Option<String> {
    config_file::get(config, key)?.try_into().ok()
}

/// The account that a configuration is for. A trustee's only account has no name.
pub fn account_of(config: &Path) -> Option<String> {
    setting(config, "accounts.name")
}

/// The name and the configuration of each of the trustee's accounts, beginning with the first, given
/// that of any account. The other files may not exist, as in a container on Kubernetes.
pub fn all(config: &Path) -> Vec<(Option<String>, PathBuf)> {
    let names = config_file::get(config, "accounts.all").and_then(|it| it.try_into().ok());
    let names: Vec<String> = names.unwrap_or_default();
    let Some(own) = account_of(config).filter(|it| names.contains(it)) else {
        return vec![(None, config.to_owned())];
    };
    let below = |name: &String| match names.first() == Some(name) {
        true => PathBuf::new(),
        false => Path::new("accounts").join(name),
    };
    let beside = |dir: &Path, name: &String| {
        let root = dir.ancestors().nth(below(&own).iter().count())?;
        dir.ends_with(below(&own)).then(|| root.join(below(name)))
    };
    let dir = files::absolute(config).with_file_name("");
    let find = |name: &String| {
        if *name == own {
            return config.to_owned();
        }
        let set_up = beside(&dir, name).unwrap_or_else(|| dir.join("accounts").join(name));
        // `quorate dev` has a directory for each trustee within that of each account.
        let local = || Some(beside(dir.parent()?, name)?.join(dir.file_name()?));
        let local = local().filter(|it| !set_up.join(FILE).exists() && it.join(FILE).exists());
        local.unwrap_or(set_up).join(FILE)
    };
    Vec::from_iter(names.iter().map(|it| (Some(it.clone()), find(it))))
}

/// Where `quorate setup` may have put the first configuration of this context's trustee.
fn usual(context: Option<&Context>) -> impl Iterator<Item = PathBuf> {
    let given = std::env::var_os("QUORATE_SETUP_DIR").map(PathBuf::from);
    let beside_ca = context.map(|it| it.cacert.with_file_name(""));
    let system = given.is_none().then(|| "/etc/quorate".into());
    let dirs = [given, beside_ca, system].into_iter().flatten();
    dirs.map(|it| it.join(FILE)).filter(|it| it.exists())
}

/// The configuration on this machine for the account that a command calls, if there is one.
pub fn of_context(context: &Context) -> Option<PathBuf> {
    let id = context.cluster_id.as_ref()?;
    let configs = usual(Some(context)).flat_map(|it| all(&it));
    configs
        .map(|it| it.1)
        .find(|it| setting(it, "consensus.cluster_id").as_ref() == Some(id))
}

/// The configuration of the first account on this machine.
///
/// # Errors
/// When there is none.
pub fn first() -> Outcome<PathBuf> {
    let contexts = Contexts::path().and_then(|it| Contexts::load(&it));
    let Contexts { current, contexts } = contexts.unwrap_or_default();
    let current = std::env::var("QUORATE_CONTEXT").ok().or(current);
    let found = usual(current.and_then(|it| contexts.get(&it))).next();
    found.ok_or_else(|| {
        Failure::usage("no configuration of a node was found on this machine")
            .hint("give --config FILE, as a user who can read that file")
    })
}

/// The configuration that `--config` and `--account` select. With both, the file names the trustee.
///
/// # Errors
/// When that configuration is not here, or when neither flag chooses among several accounts.
pub fn select(config: Option<&Path>, account: Option<&str>) -> Outcome<PathBuf> {
    let given = config.map_or_else(first, |it| Ok(it.to_owned()))?;
    let (all, shown) = (all(&given), given.display());
    let names = Vec::from_iter(all.iter().filter_map(|it| it.0.as_deref())).join(", ");
    let Some(name) = account.map(str::to_lowercase) else {
        if config.is_none() && all.len() > 1 {
            let why = format!("this trustee has several accounts: {names}");
            return Err(
                Failure::named(reasons::ACCOUNT_REQUIRED, why).hint("name one with --account")
            );
        }
        return Ok(given);
    };
    files::read(&given)?;
    match all.into_iter().find(|it| it.0.as_ref() == Some(&name)) {
        Some((_, path)) if path.exists() => Ok(path),
        Some((_, path)) => Err(Failure::usage(format!(
            "the configuration of the account {name} is not at {}",
            path.display()
        ))
        .hint("run the command where that account's node runs, with its own --config")),
        None => Err(Failure::named(
            "UNKNOWN_ACCOUNT",
            format!("{shown} has no account named {name:?}"),
        )
        .hint(match names.is_empty() {
            true => "it names no accounts, so leave out --account".to_owned(),
            false => format!("its accounts are {names}"),
        })),
    }
}

/// Says which accounts a command leaves out when it works on this configuration alone.
pub fn name_the_rest(config: &Path, out: Out) {
    let names = all(config).into_iter().filter_map(|it| it.0);
    name_others(account_of(config).as_ref(), names.collect(), out);
}

/// Says which of these accounts a command leaves out when it covers only `own`.
pub fn name_others(own: Option<&String>, mut names: Vec<String>, out: Out) {
    names.retain(|it| Some(it) != own);
    if let Some(own) = own.filter(|_| !names.is_empty()) {
        out.note(format!(
            "note: this covers only the account {own}, and not {}. Choose another with --account",
            names.join(", ")
        ));
    }
}

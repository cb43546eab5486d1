//! The procedures that concern one trustee's server.

use quorate_testkit::servers::provider::Provider;

use super::chains::Chain;
use super::manual::Steps;
use super::operators::{Operators, Server};
use super::{ALL_IS_WELL, DEPLOY, FOUNDERS};
use crate::common::small_disk::{SmallDisk, can_mount};
use crate::common::{has, until};

const SERVER: &str = "operate/server.md";

fn procedure(heading: &str, who: &str) -> Steps {
    Steps::under(SERVER, heading).with("each#", &format!("{who}#"))
}

impl Operators {
    fn server(&mut self, who: &str) -> &mut Server {
        self.servers.get_mut(who).expect(who)
    }

    /// The founders start a cluster, and then clear the same servers for another one.
    pub(super) fn rehearse(&mut self) {
        for name in FOUNDERS {
            self.add_server(name);
        }
        let mut page = self.deployment().with("treasury", "rehearsal");
        self.follow(page.through("setup accept"));
        self.fund_gas_wallets();
        self.follow(page.through("systemctl"));
        let key = self.trustee("bob").read("own/bob-vote.key");
        self.follow(Steps::under(DEPLOY, "From the rehearsal to production"));
        assert_eq!(self.trustee("bob").read("own.rehearsal/bob-vote.key"), key);
    }

    /// Dave's node needs the new endpoint for the year's last payment.
    pub(super) fn change_the_providers_key(&mut self) {
        let Chain::Ethereum(anvil) = &self.accounts[0].chain else {
            panic!("the first account is on Ethereum");
        };
        let provider = Provider::before(anvil.port());
        let url = format!("http://127.0.0.1:{}/?key=new\n", provider.port);
        self.trustee("dave").write("own/rpc.urls", &url);
        let mut page = procedure("A provider's new key", "dave");
        self.follow(page.through("chain check"));
        let checked = provider.counts().total();
        self.follow(page);
        assert!(checked > 0 && provider.counts().total() > checked);
        self.server("dave").provider = Some(provider);
    }

    /// The new server has a small disk. A move causes neither a pause nor a quarantine.
    pub(super) fn move_dave(&mut self) {
        let mut page = procedure("A move to another server", "dave");
        self.follow(page.through("tar -c"));
        let dave = self.server("dave");
        dave.lose_all_but(&["move.age", "backup.key"]);
        self.follow(page.through("rm move.age"));
        let dave = self.server("dave");
        dave.disk = can_mount().then(|| SmallDisk::under(&dave.trustee.home.path().join("own")));
        self.follow(page);
        self.expect("dave", "quorate status", ALL_IS_WELL);
        assert_eq!(self.trustee("dave").logged(&["quarantine"]), 0);
    }

    pub(super) fn see_carol_off(&mut self) -> Server {
        self.follow(procedure("A long absence", "carol").through("systemctl disable"));
        self.servers.remove("carol").expect("a server")
    }

    /// Carol has missed the yearly renewal.
    pub(super) fn welcome_back(&mut self, carol: Server) {
        let certificate = carol.trustee.read("own/carol.crt");
        self.servers.insert("carol", carol);
        self.follow(procedure("A long absence", "carol").after("systemctl disable"));
        assert_ne!(self.trustee("carol").read("own/carol.crt"), certificate);
    }

    pub(super) fn fill_daves_disk(&mut self) {
        let dave = self.servers.get_mut("dave").expect("a server");
        let Some(disk) = &dave.disk else {
            return println!("== the full disk is left out, because this system allows no mounts");
        };
        disk.fill();
        let report = until("one finding about the disk", || {
            dave.revive(&self.accounts);
            let report = dave.shell("quorate doctor").stdout;
            let is_blamed = report.contains("no_room") && !report.contains("its stream to");
            (is_blamed && report.contains("\n1 bad, ")).then_some(report)
        });
        println!("{report}");
        let offline = dave.shell("quorate doctor --config /etc/quorate/config.toml");
        has(&offline.expect(1).stdout, &["the disk is full"]);
        let mut page = procedure("A full disk", "dave");
        self.follow(page.through("quorate pause"));
        self.servers["dave"].disk.iter().for_each(SmallDisk::free);
        self.follow(page);
    }
}

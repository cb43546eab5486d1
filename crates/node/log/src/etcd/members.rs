//! Checks the health of each etcd member at its own endpoint, because a working cluster hides the
//! failure of a single member.

use std::time::{Duration, Instant};

use futures_util::future::join_all;
use tonic::{Code, Status};

use super::client::Client;
use super::connection::{Connection, words};
use super::wire::{AlarmRequest, AlarmType, StatusRequest, StatusResponse};
use crate::api::MemberStatus;

/// How often etcd is asked for its alarms. The request costs etcd as much as a write.
const ALARMS_EVERY: Duration = Duration::from_secs(10);

/// A member counts as lagging when it is this many entries behind. etcd itself stops accepting
/// writes at this distance.
const LAGS: u64 = 5_000;

/// The alarms of etcd, and when it was asked for them.
pub(super) type Alarms = tokio::sync::Mutex<Option<(Instant, Option<String>)>>;

impl Connection {
    /// Asks every member, all at once.
    pub(super) async fn members(&self) -> Vec<MemberStatus> {
        let asked = (0..self.count()).map(|member| self.status(member));
        let told = join_all(asked).await;
        let latest = told
            .iter()
            .flatten()
            .flatten()
            .map(|status| status.raft_index);
        let latest = latest.max().unwrap_or(0);
        let members = told.into_iter().enumerate();
        let members = members.map(|(member, told)| of(self.endpoint(member), told, latest));
        let mut members: Vec<_> = members.collect();
        let is_silent =
            |member: &&mut MemberStatus| member.trouble.is_none() && member.used_bytes.is_none();
        if members.iter_mut().any(|member| is_silent(&member)) {
            let alarms = self.alarms().await;
            let silent = members.iter_mut().filter(is_silent);
            silent.for_each(|member| member.trouble.clone_from(&alarms));
        }
        members
    }

    /// Returns etcd's alarms, which any user may read. They affect the whole cluster, because one
    /// member without space stops all writes.
    async fn alarms(&self) -> Option<String> {
        let mut last = self.alarms.lock().await;
        if let Some((at, alarms)) = &*last
            && at.elapsed() < ALARMS_EVERY
        {
            return alarms.clone();
        }
        let asked = self.run(AlarmRequest {}, |mut client, ask| async move {
            client.maintenance.alarm(ask).await
        });
        let told = asked.await.ok()?.into_inner();
        let alarms = told.alarms.iter().map(|alarm| match alarm.alarm() {
            AlarmType::Nospace => "alarm:NOSPACE",
            AlarmType::Corrupt => "alarm:CORRUPT",
            AlarmType::None => "alarm",
        });
        let alarms: Vec<_> = alarms.collect();
        let alarms = (!alarms.is_empty()).then(|| alarms.join("; "));
        *last = Some((Instant::now(), alarms.clone()));
        alarms
    }

    /// How a member is; none when it answers, and tells this user nothing.
    async fn status(&self, member: usize) -> Result<Option<StatusResponse>, Status> {
        let ask = |mut client: Client, ask| async move { client.maintenance.status(ask).await };
        match self.ask(member, StatusRequest {}, ask).await {
            Ok(status) => Ok(Some(status.into_inner())),
            Err(status) if status.code() == Code::PermissionDenied => Ok(None),
            Err(status) => Err(status),
        }
    }
}

/// `latest` is the last entry of etcd's own log that any member knows.
fn of(endpoint: &str, told: Result<Option<StatusResponse>, Status>, latest: u64) -> MemberStatus {
    let (status, trouble) = match told {
        Ok(Some(status)) => (status, None),
        Ok(None) => Default::default(),
        Err(status) => (StatusResponse::default(), Some(words(&status))),
    };
    // Members before 3.6 tell no quota.
    let bytes = |told: i64| u64::try_from(told).ok().filter(|bytes| *bytes > 0);
    MemberStatus {
        endpoint: endpoint.to_owned(),
        used_bytes: bytes(status.db_size),
        quota_bytes: bytes(status.db_size_quota),
        trouble: match status.db_size {
            0 => trouble,
            _ => trouble_of(&status, latest),
        },
    }
}

fn trouble_of(status: &StatusResponse, latest: u64) -> Option<String> {
    let behind = latest.saturating_sub(status.raft_applied_index);
    match status {
        _ if status.leader == 0 => Some("the member has no leader".into()),
        _ if status.is_learner => {
            Some("the member is a learner and cannot serve requests: promote it".into())
        }
        _ if behind > LAGS => Some(format!(
            "the member lags {behind} entries behind etcd's Raft log"
        )),
        _ => (!status.errors.is_empty()).then(|| status.errors.join("; ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_that_lags_is_named() {
        let status = |raft_applied_index| {
            Ok(Some(StatusResponse {
                db_size: 1,
                leader: 1,
                raft_applied_index,
                ..StatusResponse::default()
            }))
        };
        let trouble = |applied| of("a", status(applied), 10_000).trouble;
        assert_eq!(trouble(9_990), None);
        assert!(trouble(100).is_some_and(|told| told.contains("9900 entries")));
    }
}

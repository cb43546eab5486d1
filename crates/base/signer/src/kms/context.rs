//! Gives `reqsign` the files, processes, HTTP client and hashes that AWS's credential chain needs.

use std::fmt;
use std::sync::Arc;

use aws_lc_rs::{digest, hmac};
use bytes::Bytes;
use http::{Request, Response};
use quorate_http::Http;
use reqsign_core::crypto::CryptoProvider;
use reqsign_core::{CommandExecute, CommandOutput, Context, Error, FileRead, HttpSend, Result};

pub(super) fn over(http: Arc<Http>) -> Context {
    let context = Context::new().with_http_send(Network(http));
    context
        .with_file_read(Machine)
        .with_command_execute(Machine)
        .with_crypto(Machine)
}

fn failed(error: impl fmt::Display) -> Error {
    Error::unexpected(error.to_string())
}

#[derive(Debug)]
struct Network(Arc<Http>);

impl HttpSend for Network {
    async fn http_send(&self, request: Request<Bytes>) -> Result<Response<Bytes>> {
        let answer = self.0.send(request).await.map_err(failed)?;
        let mut response = Response::new(answer.body);
        *response.status_mut() = answer.status;
        *response.headers_mut() = answer.headers;
        Ok(response)
    }
}

#[derive(Debug)]
struct Machine;

impl FileRead for Machine {
    async fn file_read(&self, path: &str) -> Result<Vec<u8>> {
        // `reqsign` tells a missing file from an unreadable one by the error's source.
        tokio::fs::read(path)
            .await
            .map_err(|error| failed(format!("cannot read {path}")).with_source(error))
    }
}

impl CommandExecute for Machine {
    async fn command_execute(&self, program: &str, args: &[&str]) -> Result<CommandOutput> {
        let mut command = tokio::process::Command::new(program);
        let output = command
            .args(args)
            .kill_on_drop(true)
            .output()
            .await
            .map_err(failed)?;
        Ok(CommandOutput {
            status: output.status.code().unwrap_or(-1),
            stdout: output.stdout,
            stderr: output.stderr,
        })
    }
}

fn array<const N: usize>(hash: impl AsRef<[u8]>) -> Result<[u8; N]> {
    hash.as_ref().try_into().map_err(failed)
}

impl CryptoProvider for Machine {
    /// SHA-1 only names the files in the SSO cache.
    fn sha1(&self, input: &[u8]) -> Result<[u8; 20]> {
        array(digest::digest(&digest::SHA1_FOR_LEGACY_USE_ONLY, input))
    }

    fn sha256(&self, input: &[u8]) -> Result<[u8; 32]> {
        array(digest::digest(&digest::SHA256, input))
    }

    fn hmac_sha1(&self, _: &[u8], _: &[u8]) -> Result<[u8; 20]> {
        Err(failed("AWS does not use HMAC-SHA1"))
    }

    fn hmac_sha256(&self, key: &[u8], input: &[u8]) -> Result<[u8; 32]> {
        array(hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), input))
    }
}

//! Opens TCP connections, either directly or through the proxy in `HTTPS_PROXY`.

use std::error::Error;
use std::net::IpAddr;
use std::pin::Pin;
use std::task::{Context, Poll};

use http::Uri;
use http::header::AUTHORIZATION;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tower::{Service, ServiceExt as _};

use crate::endpoint::{Endpoint, is_this_machine};

type Failure = Box<dyn Error + Send + Sync>;

const UNUSABLE: &str = "https_proxy or HTTPS_PROXY must be a URL such as \
     http://USER:PASSWORD@proxy.example:3128. SOCKS and TLS to the proxy are not supported";

/// Decides which connections go through a proxy.
#[derive(Clone, Debug)]
pub struct Routes {
    /// An unusable value fails only the connections that need the proxy.
    proxy: Option<Result<Endpoint, &'static str>>,
    exempt: String,
}

impl Routes {
    /// Reads `HTTPS_PROXY` and `NO_PROXY` with `var`. As in curl, a lower-case name comes first.
    pub fn new(var: impl Fn(&str) -> Option<String>) -> Self {
        let set = |name: &str| var(name).filter(|it| !it.trim().is_empty());
        let either = |name: &str| set(name).or_else(|| set(&name.to_uppercase()));
        let parse = |url: String| match url.trim().split_once("://").unwrap_or(("http", url.trim()))
        {
            ("http", rest) => format!("http+insecure://{rest}").parse().or(Err(UNUSABLE)),
            _ => Err(UNUSABLE),
        };
        Self {
            proxy: either("https_proxy").map(parse),
            exempt: either("no_proxy").unwrap_or_default().to_lowercase(),
        }
    }

    /// The proxy for a URL. Plain HTTP and connections to this machine never use one.
    ///
    /// # Errors
    /// A description of why the variable is unusable. It does not repeat the value.
    pub fn proxy_for(&self, url: &Uri) -> Result<Option<Endpoint>, &'static str> {
        let host = url.host().unwrap_or_default().to_lowercase();
        let port = format!(":{}", url.port_u16().unwrap_or(443));
        let mut exempt = self.exempt.split([',', ' ']).filter(|it| !it.is_empty());
        let is_direct = url.scheme_str() != Some("https")
            || is_this_machine(&host)
            || exempt.any(|it| covers(it.strip_suffix(&port).unwrap_or(it), &host));
        self.proxy.clone().filter(|_| !is_direct).transpose()
    }
}

/// Whether an entry of `NO_PROXY` names this host, a domain above it, or its network.
fn covers(entry: &str, host: &str) -> bool {
    let address = |text: &str| text.trim_matches(['[', ']']).parse::<IpAddr>().ok();
    let (network, prefix) = entry.split_once('/').unzip();
    let (common, all) = match (address(host), address(network.unwrap_or(entry))) {
        _ if entry == "*" => return true,
        (Some(IpAddr::V4(a)), Some(IpAddr::V4(b))) => {
            ((a.to_bits() ^ b.to_bits()).leading_zeros(), 32)
        }
        (Some(IpAddr::V6(a)), Some(IpAddr::V6(b))) => {
            ((a.to_bits() ^ b.to_bits()).leading_zeros(), 128)
        }
        (Some(_), _) => return false,
        (None, _) => {
            let rest = host
                .trim_end_matches('.')
                .strip_suffix(entry.trim_matches(['*', '.']));
            return rest.is_some_and(|it| it.is_empty() || it.ends_with('.'));
        }
    };
    prefix
        .map_or(Ok(all), str::parse::<u32>)
        .is_ok_and(|bits| common >= bits)
}

impl Service<Uri> for Routes {
    type Response = TokioIo<TcpStream>;
    type Error = Failure;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Failure>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Failure>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, url: Uri) -> Self::Future {
        Box::pin(connect(self.proxy_for(&url).map_err(String::from), url))
    }
}

async fn connect(
    proxy: Result<Option<Endpoint>, String>,
    url: Uri,
) -> Result<TokioIo<TcpStream>, Failure> {
    let (proxy, mut tcp) = (proxy?, HttpConnector::new());
    tcp.enforce_http(false);
    let Some(proxy) = proxy else {
        return Ok(tcp.oneshot(url).await?);
    };
    let mut tunnel = Tunnel::new(proxy.uri().clone(), tcp);
    if let Some(credentials) = proxy.headers().get(AUTHORIZATION) {
        tunnel = tunnel.with_auth(credentials.clone());
    }
    tunnel.oneshot(url).await.map_err(|error| {
        let mut cause: &dyn Error = &error;
        while let Some(source) = cause.source() {
            cause = source;
        }
        format!(
            "the proxy {proxy} in HTTPS_PROXY did not connect to it ({cause}). Check the proxy, \
             or add the host to NO_PROXY"
        )
        .into()
    })
}

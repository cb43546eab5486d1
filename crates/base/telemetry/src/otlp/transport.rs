//! Sends one request to the collector, over gRPC or HTTP.

use std::error::Error as _;
use std::time::Duration;

use http::header::CONTENT_TYPE;
use http::{HeaderValue, StatusCode, Uri};
use opentelemetry_proto::tonic::collector::trace::v1::trace_service_client::TraceServiceClient;
use opentelemetry_proto::tonic::collector::trace::v1::{
    ExportTraceServiceRequest, ExportTraceServiceResponse,
};
use prost::Message as _;
use quorate_http::{Http, http2_connector, root_cause};
use tonic::metadata::MetadataMap;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status};
use tower::ServiceExt as _;

use super::collector::{Collector, Protocol};

/// The variable that names the collector's CA.
const CA_VARIABLE: &str = "OTEL_EXPORTER_OTLP_CERTIFICATE";

const CHECK_HEADERS: &str = ". Check OTEL_EXPORTER_OTLP_HEADERS";

/// Why the collector has not accepted a request.
pub(super) struct Refusal {
    pub(super) why: String,
    /// Whether OTLP allows a retry. A request that is not understood or permitted would fail again.
    pub(super) is_temporary: bool,
}

impl Refusal {
    pub(super) fn temporary(why: String) -> Self {
        Self {
            why,
            is_temporary: true,
        }
    }
}

pub(super) enum Transport {
    Grpc(TraceServiceClient<Channel>),
    Http(Box<Http>),
}

impl Transport {
    /// Reads the TLS files. It connects when it first has something to send.
    pub(super) fn open(collector: &Collector, patience: Duration) -> Result<Self, String> {
        let (ca_path, own) = (collector.ca_path.as_deref(), collector.own.as_ref());
        if collector.protocol == Protocol::HttpProtobuf {
            let http = Http::presenting(ca_path, own, CA_VARIABLE, patience)?;
            return Ok(Self::Http(Box::new(http)));
        }
        let uri = collector.uri.clone();
        // The scheme is http, because TLS is done by our own connector.
        let endpoint = Endpoint::from_shared(format!("http://{}", collector.authority()))
            .map_err(|error| error.to_string())?
            .origin(uri.clone())
            .connect_timeout(patience);
        let channel = match uri.scheme_str() {
            Some("https") => {
                let connector = http2_connector(ca_path, own, CA_VARIABLE)?;
                endpoint
                    .connect_with_connector_lazy(connector.map_request(move |_: Uri| uri.clone()))
            }
            _ => endpoint.connect_lazy(),
        };
        Ok(Self::Grpc(TraceServiceClient::new(channel)))
    }

    pub(super) async fn export(
        &mut self,
        collector: &Collector,
        spans: ExportTraceServiceRequest,
    ) -> Result<ExportTraceServiceResponse, Refusal> {
        let mut headers = collector.headers.clone();
        match self {
            Self::Grpc(client) => {
                let mut request = tonic::Request::new(spans);
                *request.metadata_mut() = MetadataMap::from_headers(headers);
                let answer = client.export(request).await;
                answer
                    .map(tonic::Response::into_inner)
                    .map_err(|status| of_status(&status))
            }
            Self::Http(http) => {
                headers.insert(
                    CONTENT_TYPE,
                    HeaderValue::from_static("application/x-protobuf"),
                );
                let mut request = http::Request::new(spans.encode_to_vec().into());
                *request.method_mut() = http::Method::POST;
                *request.uri_mut() = collector.uri.clone();
                *request.headers_mut() = headers;
                let answer = http.send(request).await.map_err(Refusal::temporary)?;
                if !answer.status.is_success() {
                    return Err(of_http(answer.status));
                }
                Ok(ExportTraceServiceResponse::decode(answer.body).unwrap_or_default())
            }
        }
    }
}

impl Collector {
    /// The host and the port. The rest of the URL may hold a key.
    pub(super) fn authority(&self) -> &str {
        self.uri
            .authority()
            .map_or("", |authority| authority.as_str())
    }

    /// Makes a collector's own words fit for a warning. Some repeat the token that they refuse.
    pub(super) fn without_secrets(&self, text: &str) -> String {
        let values = self
            .headers
            .values()
            .filter_map(|value| value.to_str().ok());
        // A short value, such as a team's name, would match all over the text.
        let tokens =
            values.filter_map(|value| value.rsplit(' ').next().filter(|last| last.len() >= 6));
        let text = tokens.fold(text.to_owned(), |text, token| text.replace(token, "***"));
        format!("{:.400}", text.replace(char::is_control, " "))
    }
}

fn of_status(status: &Status) -> Refusal {
    if let Some(source) = status.source() {
        return Refusal::temporary(root_cause(source, CA_VARIABLE));
    }
    let advice = match status.code() {
        Code::Unauthenticated | Code::PermissionDenied => CHECK_HEADERS,
        Code::Unimplemented => ". If it takes HTTP, set OTEL_EXPORTER_OTLP_PROTOCOL=http/protobuf",
        _ => "",
    };
    Refusal {
        why: format!(
            "it answers {:?} ({}){advice}",
            status.code(),
            status.message()
        ),
        is_temporary: matches!(
            status.code(),
            Code::Cancelled
                | Code::DeadlineExceeded
                | Code::ResourceExhausted
                | Code::Aborted
                | Code::OutOfRange
                | Code::Unavailable
                | Code::DataLoss
        ),
    }
}

fn of_http(status: StatusCode) -> Refusal {
    let advice = match status {
        StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => CHECK_HEADERS,
        _ => "",
    };
    Refusal {
        why: format!("it answers {status}{advice}"),
        is_temporary: matches!(status.as_u16(), 429 | 502 | 503 | 504),
    }
}

//! Builds the OpenAPI document from the routes and from the proto files with their comments.

use prost_reflect::{EnumDescriptor, FieldDescriptor, FileDescriptor, Kind, MessageDescriptor};
use serde_json::{Map, Value, json};

use crate::api::download::XLSX;
use crate::api::{ACCOUNTS, EVENTS, EXPORT, PROOF, ROUTES, STATEMENT, describe, export, statement};
use crate::error::Problem;

pub(crate) fn document() -> Result<Value, Problem> {
    let (mut schemas, mut paths) = (Schemas::default(), json!({}));
    let text = json!({ "type": "string" });
    for (verb, path, name) in ROUTES {
        paths[path][verb] = schemas.operation(verb, path, name, None)?;
    }

    let after = parameter(
        "after",
        "query",
        "The id of the last event that was received. The header Last-Event-ID overrides it.",
        &text,
    );
    let mut events = schemas.operation("get", EVENTS, "VoteService/Watch", Some(after))?;
    events["responses"]["200"] = json!({
        "description": "Server-sent events, or text messages with `Upgrade: websocket`. Each is a WatchResponse, which has an `id` if it holds an event. An Error ends the stream.",
        "content": { "text/event-stream": { "schema": text } },
    });
    paths[EVENTS]["get"] = events;

    let evidence = parameter(
        "evidence",
        "query",
        "Download the piece of evidence with this number, counted from 1, instead of the ballot's proof.",
        &json!({ "type": "integer", "minimum": 1 }),
    );
    let mut proof =
        schemas.operation("get", PROOF, "VoteService/GetCertificate", Some(evidence))?;
    proof["operationId"] = "DownloadProof".into();
    proof["responses"]["200"] = json!({
        "description": "The file that `quorate verify FILE` reads.",
        "content": { "application/octet-stream": { "schema": { "type": "string", "format": "binary" } } },
    });
    paths[PROOF]["get"] = proof;

    let mut csv = schemas.operation("get", EXPORT, export::METHOD, None)?;
    csv["operationId"] = "ExportPayments".into();
    csv["description"] = "Downloads all pages of ListPayments as one file. Here `confirmed_only` and `chain_details` are true by default.".into();
    csv["responses"]["200"] = json!({
        "description": "The file. If an error occurs after it has begun, the connection is closed before the end of the body.",
        "content": { "text/csv": { "schema": text }, XLSX: { "schema": { "type": "string", "format": "binary" } } },
    });
    let mut statement = schemas.operation("get", STATEMENT, statement::METHOD, None)?;
    statement["responses"]["200"] = csv["responses"]["200"].clone();
    let formats = json!({ "type": "string", "enum": ["csv", "xlsx"] });
    let zone = "A time zone, such as Europe/Berlin. It adds the columns local_date and time_zone, and gives the dates in the file's name.";
    for download in [&mut csv, &mut statement] {
        if let Some(parameters) = download["parameters"].as_array_mut() {
            parameters.push(parameter(
                "format",
                "query",
                "The default is csv.",
                &formats,
            ));
            parameters.push(parameter("time_zone", "query", zone, &text));
        }
    }
    if let Some(parameters) = csv["parameters"].as_array_mut() {
        let search = "Only the payments that this text finds in a search.";
        let run = "Only the payments of one run: its trustee, a colon and its expiry.";
        let names = "If true, a last column has the name of each payment's run.";
        let flag = json!({ "type": "boolean" });
        parameters.push(parameter("search", "query", search, &text));
        parameters.push(parameter("run", "query", run, &text));
        parameters.push(parameter("run_names", "query", names, &flag));
    }
    paths[STATEMENT]["get"] = statement;
    paths[EXPORT]["get"] = csv;
    let names = json!({ "type": "object", "properties": { "accounts": { "type": "array", "items": text } } });
    paths[ACCOUNTS]["get"] = json!({
        "operationId": "ListAccounts",
        "responses": { "200": {
            "description": "The caller's accounts, whose routes are under `/accounts/NAME`. The list is empty if it has only one.",
            "content": { "application/json": { "schema": names } },
        }},
    });

    let error = json!({ "type": "object", "properties": {
        "status": { "type": "integer" },
        "reason": { "type": "string", "description": "A stable name of the error, in upper case." },
        "message": text,
        "advice": text,
        "metadata": { "type": "object", "additionalProperties": text },
    }});
    schemas.0.insert(
        "Error".into(),
        json!({ "type": "object", "properties": { "error": error } }),
    );
    Ok(json!({
        "openapi": "3.1.0",
        "info": {
            "title": "Quorate",
            "version": env!("CARGO_PKG_VERSION"),
            "description": "A path cannot hold the tx_id `.` or `..`. Every route under `/v1/ballots/{tx_id}` is therefore also served under `/v1/ballot`, with `tx_id` in the query. The same holds for `/v1/payments/{tx_id}` and `/v1/payment`.",
        },
        "security": [{ "token": [] }, { "certificate": [] }],
        "paths": paths,
        "components": {
            "schemas": schemas.0,
            "securitySchemes": {
                "token": { "type": "http", "scheme": "bearer" },
                "certificate": { "type": "mutualTLS" },
            },
        },
    }))
}

fn parameter(name: &str, place: &str, description: &str, schema: &Value) -> Value {
    json!({ "name": name, "in": place, "required": place == "path", "description": description, "schema": schema })
}

fn reference(name: &str) -> Value {
    json!({ "$ref": format!("#/components/schemas/{name}") })
}

/// The comment above something in a proto file.
fn comment(file: &FileDescriptor, path: &[i32]) -> String {
    let mut all = file
        .file_descriptor_proto()
        .source_code_info
        .iter()
        .flat_map(|info| &info.location);
    let text = all
        .find(|it| it.path == path)
        .map_or("", |it| it.leading_comments());
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// The comment of an enum, and a list with those of its values.
fn meanings(all: &EnumDescriptor) -> String {
    let file = all.parent_file();
    let mut text = comment(&file, all.path()) + "\n";
    for value in all.values() {
        text += &format!("\n- `{}`: {}", value.name(), comment(&file, value.path()));
    }
    text
}

/// The messages that were met.
#[derive(Default)]
struct Schemas(Map<String, Value>);

impl Schemas {
    fn operation(
        &mut self,
        verb: &str,
        path: &str,
        name: &str,
        extra: Option<Value>,
    ) -> Result<Value, Problem> {
        let method = describe(name)?;
        let mut parameters = Vec::from_iter(extra);
        for field in method.input().fields() {
            let place = match path.contains(&format!("{{{}}}", field.name())) {
                true => "path",
                false if verb == "get" => "query",
                false => continue,
            };
            parameters.push(parameter(
                field.name(),
                place,
                &comment(&field.parent_file(), field.path()),
                &self.field(&field),
            ));
        }
        let content = |description: &str, schema: Value| json!({ "description": description, "content": { "application/json": { "schema": schema } } });
        let mut operation = json!({
            "operationId": method.name(),
            "tags": [method.parent_service().name()],
            "description": comment(&method.parent_file(), method.path()),
            "parameters": parameters,
            "responses": {
                "200": content("The answer.", self.message(&method.output())),
                "default": content("The request failed.", reference("Error")),
            },
        });
        if verb == "post" {
            operation["requestBody"] = content(
                "Fields that are in the path may be left out.",
                self.message(&method.input()),
            );
        }
        Ok(operation)
    }

    fn message(&mut self, message: &MessageDescriptor) -> Value {
        if !self.0.contains_key(message.name()) {
            let description = comment(&message.parent_file(), message.path());
            self.0.insert(
                message.name().into(),
                json!({ "type": "object", "description": description }),
            );
            for field in message.fields() {
                let mut schema = self.field(&field);
                schema["description"] = comment(&field.parent_file(), field.path()).into();
                self.0[message.name()]["properties"][field.json_name()] = schema;
            }
        }
        reference(message.name())
    }

    fn field(&mut self, field: &FieldDescriptor) -> Value {
        let one = match field.kind() {
            Kind::Message(message) => self.message(&message),
            Kind::Enum(all) => {
                let names: Vec<_> = all.values().map(|value| value.name().to_owned()).collect();
                self.0.insert(
                    all.name().into(),
                    json!({ "type": "string", "enum": names, "description": meanings(&all) }),
                );
                reference(all.name())
            }
            Kind::String => json!({ "type": "string" }),
            Kind::Bytes => json!({ "type": "string", "format": "byte" }),
            Kind::Bool => json!({ "type": "boolean" }),
            Kind::Double | Kind::Float => json!({ "type": "number" }),
            Kind::Uint64 | Kind::Fixed64 => json!({ "type": "string", "format": "uint64" }),
            Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => {
                json!({ "type": "string", "format": "int64" })
            }
            Kind::Uint32 | Kind::Fixed32 | Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => {
                json!({ "type": "integer" })
            }
        };
        match field.is_list() {
            true => json!({ "type": "array", "items": one }),
            false => one,
        }
    }
}

//! Builds a request from its row in the table, and encodes it for a wire. The protobuf descriptors and the OpenAPI
//! document say how, so a call needs no code of its own.

use std::collections::{BTreeMap, HashMap};
use std::sync::LazyLock;

use anyhow::{Context as _, Result, bail};
use bytes::Bytes;
use coterie_core::limits::{
    METADATA_BYTES_MAX, PAGE_ENTRIES_MAX, REQUEST_BYTES_MAX, SCHEDULE_VALUE_BYTES_MAX, SHARDS_MAX,
    TRANSACTION_ITEMS_MAX,
};
use coterie_workloads::rng::SeededRng;
use prost::Message as _;
use prost::encoding::{WireType, encode_key, encode_varint};
use prost_reflect::{
    DescriptorPool, DynamicMessage, FieldDescriptor, Kind, MapKey, MessageDescriptor, MethodDescriptor,
    ReflectMessage as _, Value,
};
use serde_json::{Map, Value as Json};

use crate::calls::{Call, RECORDED};

const PACKAGE: &str = "coterie.v1";
/// The largest value that leaves room for the rest of a request.
const LARGEST_VALUE_BYTES: usize = REQUEST_BYTES_MAX - 1024;
/// The state of all loads of a burst. It leaves a third of the quota for bookkeeping, and for what the calls add.
pub(crate) const STATE_BYTES: usize = 20 << 20;
/// About what a partition stores for an entry, a task or a member besides its value.
pub(crate) const ITEM_OVERHEAD_BYTES: usize = 400;
/// A debug build writes this many entries within a few seconds.
const KEYS_MAX: usize = 20_000;

/// How a call reaches the sidecar.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Wire {
    /// The stream of operations, as the SDKs use it.
    Stream,
    /// One gRPC call for each.
    Grpc,
    /// One HTTP/1.1 connection for each, with server-sent events for streams.
    Http,
}

impl Wire {
    /// Returns the wires that carry a call.
    pub(crate) fn of(call: &Call) -> Vec<Self> {
        let stream = Api::get().operation(call).map(|_| Self::Stream);
        let http = (!call.route.is_empty()).then_some(Self::Http);
        [stream, Some(Self::Grpc), http].into_iter().flatten().collect()
    }
}

/// The definitions of the API.
pub(crate) struct Api {
    pool: DescriptorPool,
    operation: MessageDescriptor,
    /// By `operationId`.
    routes: BTreeMap<String, Route>,
}

struct Route {
    method: String,
    path: String,
    query: Vec<String>,
}

impl Api {
    pub(crate) fn get() -> &'static Self {
        static API: LazyLock<Api> = LazyLock::new(|| Api::parse().expect("the generated definitions are valid"));
        &API
    }

    fn parse() -> Option<Self> {
        let pool = DescriptorPool::decode(coterie_proto::DESCRIPTORS).ok()?;
        let operation = pool.get_message_by_name(&format!("{PACKAGE}.Operation"))?;

        let document: Json = serde_json::from_str(include_str!("../../../sidecar/openapi.json")).ok()?;
        let mut routes = BTreeMap::new();
        for (path, methods) in document["paths"].as_object()? {
            for (method, route) in methods.as_object()? {
                let parameters = route["parameters"].as_array().into_iter().flatten();
                let in_query = parameters.filter(|parameter| parameter["in"] == "query");
                let query = in_query.filter_map(|parameter| parameter["name"].as_str().map(str::to_owned)).collect();
                let id = route["operationId"].as_str()?.to_owned();
                routes.insert(id, Route { method: method.to_uppercase(), path: path.clone(), query });
            }
        }
        Some(Self { pool, operation, routes })
    }

    pub(crate) fn method(&self, call: &Call) -> MethodDescriptor {
        let find = |(service, name)| {
            let service = self.pool.get_service_by_name(&format!("{PACKAGE}.{service}"))?;
            service.methods().find(|method| method.name() == name)
        };
        call.method.split_once('.').and_then(find).unwrap_or_else(|| panic!("the API has no method {}", call.method))
    }

    /// Returns the number of the call's field in `Operation`.
    pub(crate) fn operation(&self, call: &Call) -> Option<u32> {
        self.operation_named(call.name.split('/').next()?)
    }

    pub(crate) fn operation_named(&self, name: &str) -> Option<u32> {
        self.operation.get_field_by_name(name).map(|field| field.number())
    }

    /// Returns the number of a field of `Result`.
    pub(crate) fn result_named(&self, name: &str) -> Option<u32> {
        Some(self.pool.get_message_by_name(&format!("{PACKAGE}.Result"))?.get_field_by_name(name)?.number())
    }
}

#[cfg(test)]
impl Api {
    pub(crate) fn methods(&self) -> impl Iterator<Item = String> {
        let services = self.pool.services().filter(|service| service.package_name() == PACKAGE);
        services.flat_map(|service| {
            service.methods().map(|method| format!("{}.{}", service.name(), method.name())).collect::<Vec<_>>()
        })
    }

    pub(crate) fn operations(&self) -> impl Iterator<Item = String> {
        let requests = self.operation.fields().filter(|field| field.containing_oneof().is_some());
        requests.map(|field| field.name().to_owned())
    }

    pub(crate) fn routes(&self) -> impl Iterator<Item = &str> {
        self.routes.keys().map(String::as_str)
    }
}

/// The numbers that responses had in the [`RECORDED`] fields.
pub(crate) type Numbers = HashMap<&'static str, Vec<u64>>;

/// Adds the numbers of a response.
pub(crate) fn record(response: &DynamicMessage, numbers: &mut Numbers) {
    // A group's list of members would repeat the IDs of earlier responses.
    for field in response.descriptor().fields().filter(|field| field.name() != "members") {
        if field.supports_presence() && !response.has_field(&field) {
            continue;
        }
        let name = RECORDED.into_iter().find(|name| *name == field.name());
        match (&*response.get_field(&field), name) {
            (Value::U64(number), Some(name)) => numbers.entry(name).or_default().push(*number),
            (Value::U32(number), Some(name)) => numbers.entry(name).or_default().push(u64::from(*number)),
            (Value::Message(inner), _) => record(inner, numbers),
            (Value::List(list), _) => list.iter().filter_map(Value::as_message).for_each(|item| record(item, numbers)),
            _ => {}
        }
    }
}

/// How large the requests of a load and its state are.
#[derive(Clone, Copy)]
pub(crate) struct Sizes {
    /// The size of a value. Metadata and the payloads of schedules end at their own limits.
    pub(crate) value_bytes: usize,
    /// How much the steps of a call may store.
    pub(crate) state_bytes: usize,
    pub(crate) shards: usize,
    pub(crate) page: usize,
}

impl Sizes {
    pub(crate) const SMALL: Self = Self { value_bytes: 16, state_bytes: 16 << 10, shards: 16, page: 10 };
    pub(crate) const LARGEST: Self = Self {
        value_bytes: LARGEST_VALUE_BYTES,
        state_bytes: STATE_BYTES,
        shards: SHARDS_MAX as usize,
        page: PAGE_ENTRIES_MAX as usize,
    };
}

/// The values of the variables in the requests of one load.
#[derive(Clone)]
pub(crate) struct Variables {
    name: String,
    pub(crate) sizes: Sizes,
    text: Bytes,
    numbers: Numbers,
}

impl Variables {
    pub(crate) fn new(name: String, sizes: Sizes) -> Self {
        Self { name, sizes, text: vec![b'x'; sizes.value_bytes].into(), numbers: Numbers::new() }
    }

    /// Replaces the recorded numbers of the same names.
    pub(crate) fn with(&self, numbers: Numbers) -> Self {
        let mut variables = self.clone();
        variables.numbers.extend(numbers);
        variables
    }

    /// Returns how many transactions write every `$key`.
    pub(crate) fn transactions_to_fill(&self) -> usize {
        self.keys().div_ceil(self.changes())
    }

    fn keys(&self) -> usize {
        (self.sizes.state_bytes / (self.text.len() + ITEM_OVERHEAD_BYTES)).clamp(1, KEYS_MAX)
    }

    fn changes(&self) -> usize {
        (LARGEST_VALUE_BYTES / (self.text.len() + 64)).clamp(1, TRANSACTION_ITEMS_MAX).min(self.keys())
    }

    /// Returns the request of the load's call with this index.
    pub(crate) fn request(&self, call: &Call, index: usize) -> Result<DynamicMessage> {
        let mut request = DynamicMessage::new(Api::get().method(call).input());
        for assignment in call.request.split_whitespace() {
            let (path, value) = assignment.split_once('=').context("a field has no value")?;
            self.set(&mut request, path, value, index).with_context(|| format!("{}: {assignment}", call.name))?;
        }
        Ok(request)
    }

    fn set(&self, message: &mut DynamicMessage, path: &str, value: &str, index: usize) -> Result<()> {
        let (name, rest) = path.split_once('.').unwrap_or((path, ""));
        let field = message.descriptor().get_field_by_name(name).context("no such field")?;
        if rest.is_empty() {
            return Ok(message.try_set_field(&field, self.value(&field, value, index)?)?);
        }

        let inner = match message.get_field_mut(&field) {
            Value::List(list) => {
                list.resize(1, Value::default_value(&field.kind()));
                &mut list[0]
            }
            single => single,
        };
        self.set(inner.as_message_mut().context("the field is no message")?, rest, value, index)
    }

    fn value(&self, field: &FieldDescriptor, value: &str, index: usize) -> Result<Value> {
        let text = |bytes_max: usize| Value::String("x".repeat(self.text.len().min(bytes_max)));
        let word = match value {
            "$value" => return Ok(Value::Bytes(self.text.clone())),
            "$payload" => return Ok(Value::Bytes(self.text.slice(..self.text.len().min(SCHEDULE_VALUE_BYTES_MAX)))),
            "$metadata" => return Ok(Value::Map([(MapKey::String("m".into()), text(METADATA_BYTES_MAX - 1))].into())),
            "$changes" => {
                let kind = field.kind();
                let descriptor = kind.as_message().context("the field is no message")?;
                let change = |item: usize| {
                    let mut change = DynamicMessage::new(descriptor.clone());
                    let key = (index * self.changes() + item) % self.keys();
                    change.set_field_by_name("key", Value::String(format!("k{key}")));
                    change.set_field_by_name("text", text(usize::MAX));
                    Value::Message(change)
                };
                return Ok(Value::List((0..self.changes()).map(change).collect()));
            }
            "$tag" => format!("00000000-0000-4000-8000-{:012x}", SeededRng::new(0, &self.name).below(1 << 48)),
            "$name" => self.name.clone(),
            "$own" => format!("{}-{index}", self.name),
            "$key" => format!("k{}", index % self.keys()),
            "$new_key" => format!("n{index}"),
            "$shards" => self.sizes.shards.to_string(),
            "$page" => self.sizes.page.to_string(),
            _ => match value.strip_prefix('$') {
                Some(name) => {
                    let numbers = self.numbers.get(name).context("no step has recorded this number")?;
                    numbers[index % numbers.len()].to_string()
                }
                None => value.to_owned(),
            },
        };

        Ok(match field.kind() {
            Kind::String => Value::String(word),
            Kind::Bytes => Value::Bytes(word.into()),
            Kind::Bool => Value::Bool(word.parse()?),
            Kind::Uint32 => Value::U32(word.parse()?),
            Kind::Uint64 => Value::U64(word.parse()?),
            Kind::Sint64 => Value::I64(word.parse()?),
            Kind::Enum(values) => {
                let found = values.values().find(|value| value.name().ends_with(&word.to_uppercase()));
                Value::EnumNumber(found.context("no such value")?.number())
            }
            other => bail!("a word cannot be a {other:?}"),
        })
    }
}

/// An encoded request. The body has two parts, so that a thousand requests share one large value.
#[derive(Clone)]
pub(crate) struct EncodedRequest {
    pub(crate) method: &'static str,
    pub(crate) path: String,
    pub(crate) own: Bytes,
    pub(crate) shared: Bytes,
}

impl EncodedRequest {
    pub(crate) fn body_bytes(&self) -> usize {
        self.own.len() + self.shared.len()
    }
}

pub(crate) fn encode(call: &Call, wire: Wire, mut request: DynamicMessage) -> Result<EncodedRequest> {
    let value = request.fields().find_map(|(field, value)| Some((field, value.as_bytes()?.clone())));
    if let Some((field, _)) = &value {
        request.clear_field(field);
    }
    let shared = value.as_ref().map(|(_, bytes)| bytes.clone()).unwrap_or_default();
    if wire == Wire::Http {
        return encode_http(call, &request, shared);
    }

    // Protobuf allows any order of fields, so the value comes last.
    let mut own = request.encode_to_vec();
    if let Some((field, bytes)) = value {
        encode_length(field.number(), bytes.len(), &mut own);
    }
    let path = format!("/{PACKAGE}.{}", call.method.replace('.', "/"));
    Ok(EncodedRequest { method: "POST", path, own: own.into(), shared })
}

/// Writes what precedes the content of a message or of bytes in protobuf.
pub(crate) fn encode_length(field: u32, length: usize, buffer: &mut Vec<u8>) {
    encode_key(field, WireType::LengthDelimited, buffer);
    encode_varint(length as u64, buffer);
}

fn encode_http(call: &Call, request: &DynamicMessage, shared: Bytes) -> Result<EncodedRequest> {
    let route = Api::get().routes.get(call.route).context("the OpenAPI document has no such route")?;
    let (mut path, mut query, mut body) = (route.path.clone(), Vec::new(), Map::new());
    for (name, value) in object(request) {
        let (placeholder, parameter) = (format!("{{{name}}}"), name.replace('_', "-"));
        if path.contains(&placeholder) {
            path = path.replace(&placeholder, &word(&value));
            if route.query.iter().any(|parameter| parameter == "confirm") {
                query.push(format!("confirm={}", word(&value)));
            }
        } else if name == "fence" {
            query.push(format!("fence=lock/{}/{}", word(&value["lock"]), word(&value["token"])));
        } else if route.query.contains(&parameter) {
            query.push(format!("{parameter}={}", word(&value)));
        } else {
            body.insert(name, value);
        }
    }

    if call.method == "Groups.JoinStream" {
        query.push("presence=stream".to_owned());
    }
    if !query.is_empty() {
        path = format!("{path}?{}", query.join("&"));
    }
    let own = if body.is_empty() { Bytes::new() } else { serde_json::to_vec(&body)?.into() };
    Ok(EncodedRequest { method: &route.method, path, own, shared })
}

fn word(value: &Json) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

fn object(message: &DynamicMessage) -> Map<String, Json> {
    // A route may demand a field whose value is the default, which protobuf does not count as set.
    let is_stated =
        |field: &FieldDescriptor| message.has_field(field) || ["candidate", "shard"].contains(&field.name());
    let descriptor = message.descriptor();
    let fields = descriptor.fields().filter(|field| message.has_field(field) || !field.supports_presence());
    fields.filter(is_stated).map(|field| (field.name().to_owned(), json(&field, &message.get_field(&field)))).collect()
}

fn json(field: &FieldDescriptor, value: &Value) -> Json {
    match value {
        Value::Bool(flag) => (*flag).into(),
        Value::U32(number) => (*number).into(),
        Value::U64(number) => number.to_string().into(),
        Value::I64(number) => number.to_string().into(),
        Value::String(text) => text.as_str().into(),
        Value::EnumNumber(number) => {
            let value = field.kind().as_enum().and_then(|values| values.get_value(*number));
            value.and_then(|value| value.name().rsplit('_').next().map(str::to_lowercase)).into()
        }
        Value::Message(message) => object(message).into(),
        Value::List(list) => list.iter().map(|item| json(field, item)).collect(),
        Value::Map(map) => {
            map.iter().map(|(key, item)| (key.as_str().unwrap_or_default(), json(field, item))).collect()
        }
        Value::I32(_) | Value::F32(_) | Value::F64(_) | Value::Bytes(_) => Json::Null,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::calls::CALLS;

    /// Routes that repeat another route's call, or that do not mirror a gRPC method.
    const OTHER_ROUTES: [&str; 3] = ["listGroupQueues", "drainSidecar", "getOpenApi"];

    #[test]
    fn the_neighbour_makes_every_call_of_the_api() {
        let api = Api::get();

        // The wires use these two themselves.
        let mut missing: Vec<String> = api.methods().filter(|method| method != "Operations.Stream").collect();
        missing.retain(|method| CALLS.iter().all(|call| call.method != method));
        let operations = api.operations().filter(|operation| operation != "cancel");
        missing.extend(operations.filter(|operation| CALLS.iter().all(|call| call.name != operation)));

        let routes = api.routes().filter(|route| !route.ends_with("ByQuery") && !OTHER_ROUTES.contains(route));
        missing.extend(routes.filter(|route| CALLS.iter().all(|call| call.route != *route)).map(str::to_owned));
        assert!(missing.is_empty(), "add a row to CALLS for each of {missing:?}");
    }

    #[test]
    fn every_request_of_the_table_can_be_encoded_for_its_wires() {
        let numbers = RECORDED.map(|name| (name, vec![1])).into();
        let variables = Variables::new("name".to_owned(), Sizes::SMALL).with(numbers);
        for call in CALLS {
            let request = variables.request(call, 0).expect(call.name);
            for wire in Wire::of(call) {
                encode(call, wire, request.clone()).expect(call.name);
            }
        }
    }
}

//! The table of values in Rust's types. `test_values.py` has the protocol.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;

use base64::prelude::{BASE64_STANDARD, Engine};
use coterie_client::{Client, CodecError, Decode, Encode, Json};
use jiff::{SignedDuration, Timestamp, civil};
use serde::de::{DeserializeOwned, Error};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
enum State {
    Paid,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Item {
    name: String,
    sizes: Vec<u32>,
    sold: bool,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Payment {
    at: Timestamp,
    state: State,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Order {
    payments: Vec<Payment>,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Decimal(#[serde(deserialize_with = "text_or_number")] String);

fn text_or_number<'de, D: Deserializer<'de>>(input: D) -> Result<String, D::Error> {
    match Value::deserialize(input)? {
        Value::Number(number) => Ok(number.to_string()),
        other => String::deserialize(other).map_err(Error::custom),
    }
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct File {
    #[serde(deserialize_with = "numbers_or_base64")]
    data: Vec<u8>,
}

fn numbers_or_base64<'de, D: Deserializer<'de>>(input: D) -> Result<Vec<u8>, D::Error> {
    match Value::deserialize(input)? {
        Value::String(text) => BASE64_STANDARD.decode(text).map_err(Error::custom),
        other => Vec::deserialize(other).map_err(Error::custom),
    }
}

trait Row {
    fn encode(&self) -> Result<Vec<u8>, CodecError>;
    fn check(&self, encoded: Vec<u8>) -> Result<(), CodecError>;
}

impl<T: Debug + PartialEq + Serialize + DeserializeOwned> Row for T {
    fn encode(&self) -> Result<Vec<u8>, CodecError> {
        Ok(Encode::encode(&Json, self)?.into())
    }

    fn check(&self, encoded: Vec<u8>) -> Result<(), CodecError> {
        let read: T = Json.decode(encoded.into())?;
        if read == *self { Ok(()) } else { Err(format!("read {read:?}").into()) }
    }
}

fn row(name: &str) -> Result<Box<dyn Row>, CodecError> {
    let instant: Timestamp = "2026-05-01T10:00:00.123Z".parse()?;
    Ok(match name {
        "text" => Box::new("grün <😀>".to_owned()),
        "nothing" => Box::new(None::<String>),
        "integer" => Box::new(9_007_199_254_740_993_i64),
        "float" => Box::new(0.090_909_090_909_090_91_f64),
        "decimal" => Box::new(Decimal("19.99".into())),
        "instant" => Box::new(instant),
        "time with offset" => Box::new("2026-05-01T12:00:00+02:00".parse::<Timestamp>()?),
        "day" => Box::new(civil::date(2026, 5, 1)),
        "time of day" => Box::new(civil::time(10, 30, 0, 0)),
        "duration" => Box::new(SignedDuration::from_mins(-90)),
        "UUID" => Box::new(uuid::uuid!("01234567-89ab-4def-8123-456789abcdef")),
        "enum" => Box::new(State::Paid),
        "set" => Box::new(BTreeSet::from(["a".to_owned()])),
        "map" => Box::new(BTreeMap::from([(7_u32, "a".to_owned())])),
        "bytes" => Box::new(File { data: vec![0, 255] }),
        "record" => Box::new(Item { name: "desk".into(), sizes: vec![1, 2], sold: true }),
        "nested" => Box::new(Order { payments: vec![Payment { at: instant, state: State::Paid }] }),
        _ => return Err("no such row".into()),
    })
}

async fn run(client: &Client, line: &str) -> Result<(), CodecError> {
    let values = client.map("values");
    let words: Vec<&str> = line.split(',').collect();
    let (row, key) = (row(words[1])?, words[2]);
    if words[0] == "put" {
        values.put(key, row.encode()?).await?;
        return Ok(());
    }
    row.check(values.get(key).await?.ok_or("no entry")?.value.into())
}

#[tokio::main(worker_threads = 1)]
async fn main() -> Result<(), CodecError> {
    let client = Client::from_env()?;
    for line in std::io::stdin().lines() {
        match Box::pin(run(&client, &line?)).await {
            Ok(()) => println!("ok"),
            Err(error) => println!("{error:?}"),
        }
    }
    Ok(())
}

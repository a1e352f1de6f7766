// SPDX-License-Identifier: Apache-2.0
use rdkafka::consumer::{CommitMode, Consumer, StreamConsumer};
use rdkafka::producer::{FutureProducer, FutureRecord};
use rdkafka::{ClientConfig, Message, util::Timeout};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", "localhost:9092");

    let producer: FutureProducer = config.create()?;
    let record = FutureRecord::to("orders").key("order-17").payload("paid");
    let result = producer.send(record, Timeout::Never).await;
    let delivery = result.map_err(|(error, _record)| error)?;
    println!("produced at offset {}", delivery.offset);

    config.set("group.id", "billing");
    config.set("auto.offset.reset", "earliest");
    let consumer: StreamConsumer = config.create()?;
    consumer.subscribe(&["orders"])?;
    let record = consumer.recv().await?;
    let key = String::from_utf8_lossy(record.key().unwrap_or_default());
    let value = String::from_utf8_lossy(record.payload().unwrap_or_default());
    println!("consumed {key}: {value}");
    consumer.commit_message(&record, CommitMode::Sync)?;
    Ok(())
}

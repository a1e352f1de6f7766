// SPDX-License-Identifier: Apache-2.0
import { Kafka, Partitioners, logLevel } from "kafkajs";

const kafka = new Kafka({ brokers: ["localhost:9092"], logLevel: logLevel.WARN });

const producer = kafka.producer({ createPartitioner: Partitioners.DefaultPartitioner });
await producer.connect();
const messages = [{ key: "order-17", value: "paid" }];
const [result] = await producer.send({ topic: "orders", messages });
console.log(`produced at offset ${result.baseOffset}`);
await producer.disconnect();

const consumer = kafka.consumer({ groupId: "billing" });
await consumer.connect();
await consumer.subscribe({ topics: ["orders"], fromBeginning: true });
await consumer.run({
  eachMessage: async ({ message }) => {
    console.log(`consumed ${message.key}: ${message.value}`);
    consumer.disconnect(); // This commits the group's offset. A service would keep running.
  },
});

// SPDX-License-Identifier: Apache-2.0
// Stands in for @confluentinc/kafka-javascript, whose native part cannot be installed from npm alone.
// The registry client's tests use only its imitation of KafkaJS, so they get KafkaJS itself.
const kafkajs = require("kafkajs");

class Kafka {
  #client = new kafkajs.Kafka({ brokers: process.env.BROKERS.split(","), logLevel: 0 });

  producer() {
    return this.#client.producer();
  }

  consumer({ kafkaJS: { groupId, fromBeginning } }) {
    // KafkaJS cannot share a group between members that subscribe to different topics.
    const consumer = this.#client.consumer({ groupId: groupId + Math.random(), maxWaitTimeInMs: 200 });
    return { ...consumer, subscribe: (options) => consumer.subscribe({ ...options, fromBeginning }) };
  }
}

module.exports = { KafkaJS: { ...kafkajs, Kafka } };

// SPDX-License-Identifier: Apache-2.0
// The cases of kafkajs.py. `node kafkajs.js` lists them, and `node kafkajs.js BOOTSTRAP NAME` runs one.
const assert = require('node:assert/strict');
const { randomUUID } = require('node:crypto');
const { setTimeout: sleep } = require('node:timers/promises');
const { Kafka, CompressionTypes, ConfigResourceTypes, logLevel } = require('kafkajs');

const [bootstrap = '', selected] = process.argv.slice(2);
const kafka = new Kafka({ brokers: bootstrap.split(','), logLevel: logLevel.WARN, connectionTimeout: 30000 });
const admin = kafka.admin();
const topic = `kafkajs-${randomUUID()}`;
const groupId = topic;

const range = (count) => [...Array(count).keys()];
const createTopic = (numPartitions, configEntries) => admin.createTopics({ topics: [{ topic, numPartitions, configEntries }] });

// kafkajs.py ends the process if the condition never holds.
async function until(condition) {
  while (!(await condition())) await sleep(50);
}

async function send(messages, options = {}, producerOptions = {}) {
  const producer = kafka.producer(producerOptions);
  await producer.connect();
  const results = await producer.send({ topic, messages, ...options });
  await producer.disconnect();
  return results;
}

// Start a member of the group. It appends its records to `received`, and keeps its partitions in `partitions`.
async function join(received) {
  const consumer = kafka.consumer({ groupId, heartbeatInterval: 200, maxWaitTimeInMs: 100 });
  consumer.on(consumer.events.GROUP_JOIN, ({ payload }) => { consumer.partitions = payload.memberAssignment[topic]; });
  await consumer.connect();
  await consumer.subscribe({ topic, fromBeginning: true });
  await consumer.run({ eachMessage: async ({ partition, message }) => { received.push({ partition, ...message }); } });
  return consumer;
}

async function consume(count) {
  const received = [];
  const consumer = await join(received);
  await until(() => received.length >= count);
  await consumer.disconnect();
  return received;
}

const cases = {
  async 'keys, values, headers and timestamps arrive, with and without gzip'() {
    await createTopic(1);
    const now = Date.now();
    const sent = range(100).map((n) => ({ key: `k${n}`, value: `v${n}`, headers: { n: `${n}` }, timestamp: `${now + n}` }));
    await send(sent.slice(0, 50));
    await send(sent.slice(50), { compression: CompressionTypes.GZIP });
    const received = (await consume(100)).map(({ key, value, headers, timestamp }) => (
      { key: `${key}`, value: `${value}`, headers: { n: `${headers.n}` }, timestamp }));
    assert.deepEqual(received, sent);
    assert.deepEqual(await admin.fetchTopicOffsetsByTimestamp(topic, now + 70), [{ partition: 0, offset: '70' }]);
  },

  async 'a producer creates its topic, and writes with every acks setting and with idempotence'() {
    const message = (value) => [{ value, partition: 0 }];
    assert.equal((await send(message('all'), { acks: -1 }))[0].baseOffset, '0');
    assert.equal((await send(message('one'), { acks: 1 }))[0].baseOffset, '1');
    assert.equal((await send(message('once'), {}, { idempotent: true }))[0].baseOffset, '2');
    await send(message('none'), { acks: 0 });
    assert.deepEqual((await consume(4)).map(({ value }) => `${value}`), ['all', 'one', 'once', 'none']);
  },

  async 'two members share the partitions, and one takes over when the other leaves'() {
    await createTopic(6);
    const received = [];
    const members = [await join(received), await join(received)];
    await until(() => members.every(({ partitions }) => partitions?.length === 3));
    const { groups: [group] } = await admin.describeGroups([groupId]);
    assert.deepEqual([group.state, group.protocolType, group.members.length], ['Stable', 'consumer', 2]);
    for (const step of [1, 2]) {
      await send(range(60).map((n) => ({ value: `${n}`, partition: n % 6 })));
      await until(() => received.length >= 60 * step);
      await members.pop().disconnect();
    }
    for (const number of range(6)) {
      assert.deepEqual(received.filter(({ partition }) => partition === number).map(({ offset }) => +offset), range(20));
    }
  },

  async "a group's offsets can be fetched, set and deleted"() {
    await createTopic(1);
    await send(range(10).map((n) => ({ value: `${n}` })));
    await consume(10);
    const committed = async () => (await admin.fetchOffsets({ groupId, topics: [topic] }))[0].partitions[0].offset;
    assert.equal(await committed(), '10');
    await admin.setOffsets({ groupId, topic, partitions: [{ partition: 0, offset: '7' }] });
    assert.deepEqual((await consume(3)).map(({ offset }) => offset), ['7', '8', '9']);
    assert.ok((await admin.listGroups()).groups.some((group) => group.groupId === groupId));
    await admin.deleteGroups([groupId]);
    assert.equal(await committed(), '-1');
  },

  async 'a topic can be configured, grown, trimmed and deleted'() {
    const { brokers, controller } = await admin.describeCluster();
    assert.ok(brokers.some(({ nodeId }) => nodeId === controller));
    assert.equal(await createTopic(1, [{ name: 'retention.ms', value: '3600000' }]), true);
    assert.equal(await createTopic(1), false);
    const resource = { type: ConfigResourceTypes.TOPIC, name: topic };
    const retention = async () => (await admin.describeConfigs({ resources: [{ ...resource, configNames: ['retention.ms'] }] }))
      .resources[0].configEntries[0].configValue;
    await until(async () => await retention() === '3600000');
    await admin.alterConfigs({ resources: [{ ...resource, configEntries: [{ name: 'retention.ms', value: '7200000' }] }] });
    await until(async () => await retention() === '7200000');
    await send(range(10).map((n) => ({ value: `${n}` })));
    await admin.deleteTopicRecords({ topic, partitions: [{ partition: 0, offset: '4' }] });
    assert.deepEqual(await admin.fetchTopicOffsets(topic), [{ partition: 0, offset: '10', high: '10', low: '4' }]);
    await admin.createPartitions({ topicPartitions: [{ topic, count: 3 }] });
    await until(async () => (await admin.fetchTopicMetadata({ topics: [topic] })).topics[0].partitions.length === 3);
    assert.deepEqual((await admin.listPartitionReassignments({ topics: [{ topic, partitions: [0] }] })).topics, []);
    await admin.deleteTopics({ topics: [topic] });
    await until(async () => !(await admin.listTopics()).includes(topic));
  },

  async 'a consumer sees only committed transactions'() {
    await createTopic(1);
    const producer = kafka.producer({ transactionalId: topic, idempotent: true, maxInFlightRequests: 1 });
    await producer.connect();
    for (const value of ['commit', 'abort', 'commit']) {
      const transaction = await producer.transaction();
      await transaction.send({ topic, messages: [{ value }] });
      await transaction[value]();
    }
    assert.deepEqual((await consume(2)).map(({ offset }) => offset), ['0', '4']);
  },
};

if (selected) {
  admin.connect().then(cases[selected]).then(() => process.exit(0), (error) => {
    console.error(error);
    process.exit(1);
  });
} else {
  console.log(Object.keys(cases).join('\n'));
}

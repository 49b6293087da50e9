// SPDX-License-Identifier: Apache-2.0

// Drives rocketmq-client-nodejs; see ../protocol.go.

const readline = require('node:readline');
const { setTimeout: sleep } = require('node:timers/promises');
const { ConsumeResult, FilterExpression, LitePushConsumerBuilder, Producer, PushConsumer, SimpleConsumer } = require('rocketmq-client-nodejs');

const SQL = 2; // FilterType
const resolutions = { unknown: 0, commit: 1, rollback: 2 }; // TransactionResolution
const logger = { info() {}, debug() {}, warn: console.error, error: console.error };
const producers = new Map();
const liteConsumers = new Map();
const callbacks = new Map();
let lastId = 0;

function write(fields) {
  console.log(Object.entries(fields).map((pair) => pair.join('=')).join('\t'));
}

function callback(verb, command, fields) {
  const id = `${++lastId}`;
  write({ verb, id, name: command.name, ...fields });
  return new Promise((resolve) => callbacks.set(id, resolve));
}

function options(command) {
  return {
    endpoints: command.address.split(';')[0], // the client accepts only one
    namespace: command.namespace ?? '',
    requestTimeout: Number(command.timeout),
    sslEnabled: 'tls' in command,
    sessionCredentials: command.user && { accessKey: command.user, accessSecret: command.password },
    logger,
  };
}

async function startProducer(command) {
  const checker = { check: async (m) => resolutions[await callback('check', command, { key: m.keys.join(' ') })] };
  const producer = new Producer({ ...options(command), topics: [command.topic], checker });
  await producer.startup();
  producers.set(command.name, producer);
}

function consume(command, m) {
  const fields = { key: m.keys.join(' '), tag: m.tag, color: m.properties.get('color'), body: m.body.toString('hex') };
  return callback('consume', command, { ...fields, messageId: m.messageId, attempt: m.deliveryAttempt, lite: m.liteTopic });
}

async function receive(command, consumer) {
  for (;;) {
    try {
      for (const m of await consumer.receive(Number(command.batch), Number(command.invisible))) {
        const [result, invisible] = (await consume(command, m)).split(' ');
        if (invisible) await consumer.changeInvisibleDuration(m, Number(invisible));
        if (result === 'success') await consumer.ack(m);
      }
    } catch (error) {
      console.error(error);
      if (command.strict) process.exit(1);
      await sleep(1000);
    }
  }
}

const subscribe = (command) => liteConsumers.get(command.name).subscribeLite(command.lite);
const unsubscribe = (command) => liteConsumers.get(command.name).unsubscribeLite(command.lite);

async function startConsumer(command) {
  const filter = command.sql ? new FilterExpression(command.sql, SQL) : new FilterExpression(command.tags);
  const common = { ...options(command), consumerGroup: command.group, subscriptions: new Map([[command.topic, filter]]) };
  const messageListener = { consume: async (m) => (await consume(command, m) === 'success' ? ConsumeResult.SUCCESS : ConsumeResult.FAILURE) };
  if (command.kind === 'simple') {
    const consumer = new SimpleConsumer({ ...common, awaitDuration: 10000 });
    await consumer.startup();
    receive(command, consumer);
  } else if (command.kind === 'lite') {
    const builder = new LitePushConsumerBuilder().setClientConfiguration(options(command)).setConsumerGroup(command.group);
    const consumer = await builder.bindTopic(command.topic).setMessageListener(messageListener).build();
    liteConsumers.set(command.name, consumer);
    if (command.lite) await subscribe(command);
  } else {
    await new PushConsumer({ ...common, messageListener }).startup();
  }
}

async function send(command) {
  const producer = producers.get(command.name);
  const transaction = command.mode === 'transaction' ? producer.beginTransaction() : undefined;
  const receipt = await producer.send({
    topic: command.topic,
    tag: command.tag,
    keys: [command.key],
    properties: new Map([['color', command.color]]),
    body: Buffer.from(command.body),
    messageGroup: command.shard,
    deliveryTimestamp: command.due && new Date(1000 * command.due),
    priority: command.priority && Number(command.priority),
    liteTopic: command.lite,
  }, transaction);
  if (command.mode === 'recall') await producer.recallMessage(command.topic, receipt.recallHandle);
  if (transaction) {
    const outcome = await callback('execute', command, { key: command.key });
    if (outcome !== 'unknown') await transaction[outcome]();
  }
  return receipt.messageId;
}

async function run(line) {
  const command = Object.fromEntries(line.split('\t').map((field) => field.split(/=(.*)/, 2)));
  const { verb, id } = command;
  if (verb === 'return') {
    callbacks.get(id)(command.result);
    callbacks.delete(id);
    return;
  }
  try {
    const result = await { producer: startProducer, consumer: startConsumer, send, subscribe, unsubscribe }[verb](command);
    write({ verb: 'return', id, result });
  } catch (error) {
    write({ verb: 'return', id, error: `${error}`.replace(/\s+/g, ' ') });
  }
}

readline.createInterface({ input: process.stdin }).on('line', run).on('close', () => process.exit(0));

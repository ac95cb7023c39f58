// Creates a topic, produces to it and reads it in a group with KafkaJS, printing each value.
// Arguments: bootstrap servers, the name of topic and group, and the values.
const { CompressionTypes, Kafka, logLevel } = require("kafkajs");

async function main(bootstrap, topic, ...values) {
  const kafka = new Kafka({ brokers: bootstrap.split(","), logLevel: logLevel.NOTHING });
  const admin = kafka.admin();
  const producer = kafka.producer({ idempotent: true });
  const consumer = kafka.consumer({ groupId: topic, maxWaitTimeInMs: 100 });
  const clients = [admin, producer, consumer];
  await Promise.all(clients.map((client) => client.connect()));

  await admin.createTopics({ topics: [{ topic, numPartitions: 1 }] });
  const messages = values.map((value) => ({ value }));
  await producer.send({ topic, messages, compression: CompressionTypes.GZIP });
  await consumer.subscribe({ topic, fromBeginning: true });
  const committed = new Promise((done) => consumer.on(consumer.events.COMMIT_OFFSETS, done));
  await consumer.run({ eachMessage: async ({ message }) => console.log(String(message.value)) });
  await committed;
  await Promise.all(clients.map((client) => client.disconnect()));
}

main(...process.argv.slice(2));

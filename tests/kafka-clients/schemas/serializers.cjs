// Confluent's serializers for Node, steered by harness/serializers.py. Answers each line of stdin
// with one on stdout, both JSON. Bytes are hexadecimal. Nothing is cached between two lines.
const { createInterface } = require("node:readline");
const protobuf = require("@bufbuild/protobuf");
const { FileDescriptorSetSchema } = require("@bufbuild/protobuf/wkt");
const confluent = require("@confluentinc/schemaregistry");

const SERIALIZERS = {
  AVRO: [confluent.AvroSerializer, confluent.AvroDeserializer],
  JSON: [confluent.JsonSerializer, confluent.JsonDeserializer],
  PROTOBUF: [confluent.ProtobufSerializer, confluent.ProtobufDeserializer],
};

const bytes = (hex) => Buffer.from(hex, "hex");
const mapValues = (object, change) =>
  Object.fromEntries(Object.entries(object).map(([name, value]) => [name, change(value)]));

async function write(client, { topic, format, value, settings, header, descriptors, message }) {
  const config = { validate: true, ...settings };
  if (header) config.schemaIdSerializer = confluent.HeaderSchemaIdSerializer;
  if (format === "PROTOBUF") {
    const files = protobuf.fromBinary(FileDescriptorSetSchema, bytes(descriptors));
    config.registry = protobuf.createFileRegistry(files);
    value = protobuf.fromJson(config.registry.getMessage(message), value);
  }
  const serializer = new SERIALIZERS[format][0](client, confluent.SerdeType.VALUE, config);
  const headers = {};
  const data = await serializer.serialize(topic, value, headers);
  return { value: data.toString("hex"), headers: mapValues(headers, (it) => it.toString("hex")) };
}

// Knows no schema but those of the registry.
async function read(client, { topic, format, value, headers }) {
  const reader = new SERIALIZERS[format][1](client, confluent.SerdeType.VALUE, { validate: true });
  const found = await reader.deserialize(topic, bytes(value), mapValues(headers, bytes));
  if (format !== "PROTOBUF") return found;
  const message = reader.fileRegistry.getMessage(found.$typeName);
  return protobuf.toJson(message, found, { useProtoFieldName: true });
}

async function main() {
  for await (const line of createInterface({ input: process.stdin })) {
    const { verb, url, login, ...request } = JSON.parse(line);
    const client = new confluent.SchemaRegistryClient({
      baseURLs: [url],
      basicAuthCredentials: login ? { credentialsSource: "USER_INFO", userInfo: login } : undefined,
    });
    const answer = await { write, read }[verb](client, request).then(
      (result) => ({ result }),
      (error) => ({ error: error.stack, status: error.status, code: error.errorCode }),
    );
    console.log(JSON.stringify(answer));
  }
}

main();

// The serializers of @confluentinc/schemaregistry, as exchange.py describes.
const { readFileSync } = require('fs');
const { createFileRegistry, createMutableRegistry, fromBinary, fromJson } = require('@bufbuild/protobuf');
const { FileDescriptorSetSchema } = require('@bufbuild/protobuf/wkt');
const confluent = require('@confluentinc/schemaregistry');

const [url, folder, descriptors] = process.argv.slice(2);
const Order = createFileRegistry(fromBinary(FileDescriptorSetSchema, readFileSync(descriptors))).getMessage(
  'shop.Order',
);
const NAMES = { avro: 'Avro', json: 'Json', protobuf: 'Protobuf' };

async function register(client, { format, topic, reference }) {
  const info = (name) => ({
    schemaType: format.toUpperCase(),
    schema: readFileSync(`${folder}/${name}.${format === 'avro' ? 'avsc' : format}`, 'utf8'),
  });
  await client.register(`address-${format}`, info('address'));
  const references = [{ name: reference, subject: `address-${format}`, version: 1 }];
  await client.register(`${topic}-value`, { ...info('order'), references });
}

async function answer(job) {
  // A new client has no schema in its cache.
  const client = new confluent.SchemaRegistryClient({ baseURLs: [url] });
  const serde = (role, config) => new confluent[NAMES[job.format] + role](client, confluent.SerdeType.VALUE, config);
  if (job.read) {
    const order = await serde('Deserializer', {}).deserialize(job.topic, Buffer.from(job.read, 'hex'));
    return JSON.parse(JSON.stringify(order, (name, it) => (name === '$typeName' ? undefined : it)));
  }
  if (job.reference) await register(client, job);
  const config = job.reference ? { useLatestVersion: true } : { autoRegisterSchemas: true };
  const isProtobuf = job.format === 'protobuf';
  const serializer = serde('Serializer', isProtobuf ? { ...config, registry: createMutableRegistry(Order) } : config);
  return (await serializer.serialize(job.topic, isProtobuf ? fromJson(Order, job.write) : job.write)).toString('hex');
}

async function main() {
  for (const line of readFileSync(0, 'utf8').split('\n').filter(Boolean)) {
    console.log(JSON.stringify(await answer(JSON.parse(line))));
  }
}

main();

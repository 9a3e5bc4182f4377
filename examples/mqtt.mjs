// MQTT and RocketMQ clients exchange messages through the topic MQTT.
// npm start -- --mqtt; node examples/mqtt.mjs [namesrv] [mqtt address]
import { once } from 'node:events'
import process from 'node:process'
import { connectAsync } from 'mqtt'
import { Producer, PushConsumer } from '@raftmq/client'

const namesrv = process.argv[2] ?? '127.0.0.1:9876'
const device = await connectAsync(`mqtt://${process.argv[3] ?? '127.0.0.1:1883'}`, { protocolVersion: 5 })
await device.subscribeAsync('valves/+', { qos: 1 })
const command = once(device, 'message')

const producer = new Producer({ namesrv, group: 'example-control' })
await producer.start()
const consumer = new PushConsumer({ namesrv, group: 'example-control', from: 'first' })
let finish
const handled = new Promise((resolve) => {
  finish = resolve
})
// The tag is the first level of the MQTT topic.
await consumer.subscribe('MQTT', 'sensors').run(async ({ body, properties }) => {
  console.log(`consumed: ${properties.get('MQTT_TOPIC')} ${body.toString()}`)
  await producer.send({ topic: 'MQTT', body: 'close', properties: { MQTT_TOPIC: 'valves/boiler' } })
  finish()
})

await device.publishAsync('sensors/boiler', '98 °C', { qos: 1 })
const [topic, payload] = await command
console.log(`received: ${topic} ${payload.toString()}`)
await handled
await consumer.close()
await producer.close()
await device.endAsync()

import rhea from 'rhea'
import { expect, test } from 'vitest'
import { messageKey } from '../../../../src/broker/messaging/deduplication/message-key.ts'
import { Sections, toStored } from '../../../../src/gateway/amqp/messages.ts'
import { propertyText } from '../../../../src/message/properties.ts'

test('gives a JMS message with a time to live the digest that 0.1.0 stored for it', () => {
  const times = { ttl: 60_000, creation_time: new Date(1_000), absolute_expiry_time: new Date(61_000) }
  const sections = new Sections(rhea.message.encode({ message_id: 'ID:1', body: 'order', ...times }))
  const { body, properties } = toStored(sections, 2_000)
  expect(messageKey({ flag: 0, body, properties: propertyText(properties) })?.digest).toBe('3cFXIq5M+asNqZxMQHdw')
})

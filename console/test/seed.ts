/** Sample data that gives every page something to show. */
import { expect } from '@playwright/test'
import { client, type TestCluster } from './cluster.ts'

export const ORDERS = 24

/** Each page, with a text that appears only when its data has loaded. */
export const PAGES = {
  '/cluster': 'Commit index',
  '/cluster/groups': 'Metadata group',
  '/cluster/members': 'Entries behind',
  '/cluster/config': '64 MiB',
  '/cluster/usage': 'All replicated state',
  '/cluster/storage': 'No topic is full',
  '/cluster/drain': 'analytics',
  '/cluster/mqtt': 'No MQTT sessions',
  '/cluster/producers': 'checkout',
  '/cluster/audit': 'topic orders.',
  '/topics': 'payments',
  '/topics/orders': 'order-23',
  '/topics/orders/search?key=order-7': '"orderId":7',
  '/topics/orders/search?text=c-102': 'order-22',
  '/topics/orders/charts': 'Lag of the slowest group',
  '/topics/orders/queues': 'First offset',
  '/topics/orders/groups': 'shipping',
  '/topics/orders/settings': 'Read and write',
  '/topics/%25DLQ%25billing': 'payment-1',
  '/groups': 'analytics',
  '/groups/analytics': 'Group offset',
  '/groups/analytics/charts': 'Messages per second',
  '/groups/shipping/clients': 'Subscriptions',
  '/groups/billing/dead-letters': 'payment-1',
  '/groups/shipping/settings': 'Maximum retries',
  '/mirrors': 'raftmq mirror create',
  '/messages': 'inventory',
  '/messages?topic=orders': 'order-23',
  '/messages/search?topic=orders&from=0&tag=paid': 'order-22',
  '/messages/scheduled': 'reminder-1',
  '/messages/transactions': 'refund-1',
  '/users?user=shop': 'Topic:orders',
  '/chaos': 'Read back',
  '/no/such/page': 'There is no page',
}

/** Resolves with a function that closes the clients, which stay connected. */
export async function seed(cluster: TestCluster): Promise<() => Promise<unknown>> {
  // A request that times out on a stalled machine is repeated, which could duplicate a dead letter.
  const connection = { namesrv: cluster.namesrv, requestTimeoutMs: 60_000 }
  const sending = { ...connection, sendTimeoutMs: 60_000 }
  for (const topic of ['orders', 'payments', 'inventory', 'notifications']) await cluster.api('createTopic', { topic })
  const producer = new client.Producer({ ...sending, group: 'checkout', trace: true })
  const refunds = new client.TransactionProducer({ ...sending, group: 'refunds', check: () => 'unknown' })
  await Promise.all([producer.start(), refunds.start()])
  for (let orderId = 0; orderId < ORDERS; orderId++) {
    const order = { orderId, customer: `c-${100 + (orderId % 5)}`, items: [{ sku: 'A-17', quantity: 2 }], gift: false }
    const tag = orderId % 2 === 0 ? 'paid' : 'created'
    const keys = `order-${orderId}`
    await producer.send({
      topic: 'orders',
      body: JSON.stringify(order),
      tag,
      keys,
      shardingKey: keys,
      properties: { region: 'eu' },
    })
  }
  for (const keys of ['payment-1', 'payment-2']) await producer.send({ topic: 'payments', body: 'card declined', keys })
  await refunds.send({ topic: 'payments', body: 'refund 12.50', keys: 'refund-1' }, () => 'unknown')
  await cluster.api('sendMessage', {
    topic: 'notifications',
    body: 'Rate your order',
    keys: ['reminder-1'],
    delayMs: 7_200_000,
  })

  const shipping = new client.PushConsumer({ ...connection, group: 'shipping', from: 'first', trace: true }).subscribe(
    'orders',
  )
  await shipping.run(() => undefined)
  const billing = new client.PushConsumer({
    ...connection,
    group: 'billing',
    from: 'first',
    maxReconsumeTimes: 0,
  }).subscribe('payments')
  // Each payment fails once, which makes it a dead letter.
  const failed = new Set<string>()
  await billing.run(({ keys }) => {
    if (failed.has(keys.join())) return
    failed.add(keys.join())
    throw new Error('card declined')
  })
  await cluster.api('createGroup', { group: 'analytics' })
  await cluster.api('resetOffsets', { group: 'analytics', topic: 'orders', to: 'first' })
  await cluster.api('createUser', { username: 'ops', password: 'a-long-password', type: 'Super' })
  await cluster.api('createUser', { username: 'shop', password: 'a-long-password' })
  await cluster.api('setAclRule', {
    username: 'shop',
    resource: 'Topic:orders',
    actions: ['Pub', 'Sub'],
    decision: 'Allow',
  })
  await expect.poll(async () => (await cluster.api('getGroup', { group: 'billing' })).deadLetters).toBe(2)
  return () => Promise.all([producer, refunds, shipping, billing].map((one) => one.close()))
}

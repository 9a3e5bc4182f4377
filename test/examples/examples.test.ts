import { readdirSync } from 'node:fs'
import process from 'node:process'
import { expect, test, vi } from 'vitest'
import { sharedCluster } from '../support/cluster.ts'

/** The expected output of each example, sorted. vitest.config.mjs maps `@raftmq/client` to the sources. */
const printed: Readonly<Record<string, readonly string[]>> = {
  'batch.mjs': ['booked: bread, milk, salt', 'relative offsets: 0, 1, 2'],
  'broadcast.mjs': ['kitchen: language=de', 'office: language=de'],
  'commit.mjs': ['not saved: 12', 'saved: 10', 'saved: 12'],
  'delay.mjs': ['delivered: at a fixed time', 'delivered: in two seconds'],
  'filter.mjs': ['example-between: card 120', 'example-cash: cash 900'],
  'find.mjs': ['by id: dear reader', 'by key: dear reader', 'by offset: dear reader'],
  'lite.mjs': [
    'order-1: paid',
    'order-1: placed',
    'order-1: shipped',
    'order-2: paid',
    'order-2: placed',
    'order-2: shipped',
  ],
  'mqtt.mjs': ['consumed: sensors/boiler 98 °C', 'received: valves/boiler close'],
  'ordered.mjs': ['alice: emptied', 'alice: filled', 'alice: opened', 'bob: emptied', 'bob: filled', 'bob: opened'],
  'pause.mjs': ['no database: paused', 'saved: 1', 'saved: 2', 'saved: 3'],
  'pop.mjs': ['done: dust', 'done: mop', 'done: sweep'],
  'priority.mjs': ['priority 0: typo', 'priority 1: slow page', 'priority 2: outage'],
  'pull.mjs': ['again: 21 °C', 'again: 22 °C', 'read: 20 °C', 'read: 21 °C', 'read: 22 °C'],
  'request.mjs': ['reply: HOW ARE YOU'],
  'retry.mjs': [
    'dead letter from ExampleInvoices: invoice 7',
    'no paper, after 0 deliveries',
    'no paper, after 1 deliveries',
    'printed: invoice 7',
  ],
  'script-filter.mjs': ['large basket: {"prices":[60,70]}'],
  'shutdown.mjs': ['closed: 0 handlers interrupted', 'packed: 20 of 20'],
  'trace.mjs': [
    'consume finished: example-couriers, ok',
    'consume started: example-couriers',
    'sent: example-senders, ok',
  ],
  'transaction.mjs': ['paid: order-1'],
  'typed.mjs': ['booked: 12.5 CHF'],
}

const directory = new URL('../../examples/', import.meta.url)
const cluster = sharedCluster({ scriptFilters: true, mqtt: true })

test('every example has an expected output', () => {
  // Directories have their own dependencies and run against the installed package in the interop tests.
  const files = readdirSync(directory, { withFileTypes: true }).filter((entry) => entry.name.endsWith('.mjs'))
  expect(files.map(({ name }) => name).sort()).toEqual(Object.keys(printed))
})

// Runs twice, because the second run sees any state that the first leaves behind.
test.each(Object.entries(printed))('%s prints the expected output on repeated runs', async (file, lines) => {
  for (const run of ['first', 'second']) expect((await linesOf(`${file}?${run}`)).toSorted()).toEqual(lines)
})

test('ordered.mjs prints each account’s steps in order on repeated runs', async () => {
  for (const run of ['third', 'fourth', 'fifth']) {
    const lines = await linesOf(`ordered.mjs?${run}`)
    for (const account of ['alice', 'bob']) {
      const steps = ['opened', 'filled', 'emptied'].map((step) => `${account}: ${step}`)
      expect(lines.filter((line) => line.startsWith(account))).toEqual(steps)
    }
  }
})

test('the NestJS example prints the expected output on repeated runs', async () => {
  for (const run of ['first', 'second']) {
    expect(await linesOf(`nestjs/main.ts?${run}&lang.ts`)).toEqual(['total: 42', 'invoice: alice, paid'])
  }
})

async function linesOf(example: string): Promise<readonly string[]> {
  const lines: string[] = []
  const log = vi.spyOn(console, 'log').mockImplementation((line: string) => void lines.push(line))
  const { argv } = process
  const [mqtt = ''] = example.startsWith('mqtt') ? (cluster.mqtt ?? '').split(';') : []
  process.argv = [...argv.slice(0, 2), cluster.namesrv, ...(mqtt === '' ? [] : [mqtt])]
  try {
    await import(new URL(example, directory).href)
  } finally {
    process.argv = argv
    log.mockRestore()
  }
  return lines
}

import { expect, test } from 'vitest'
import { register as consume } from '../../src/cli/commands/messages/consume.ts'
import { register as group } from '../../src/cli/commands/messages/group.ts'
import { register as produce } from '../../src/cli/commands/messages/produce.ts'
import { runWith, terminal } from '../support/terminal.ts'
import { until } from '../support/until.ts'
import { sharedCluster } from '../support/cluster.ts'

const cluster = sharedCluster({ nodes: 1 })

const commands = runWith([consume, group, produce])
const run = (args: string[], io = terminal()) => commands([...args, '-n', cluster.namesrv], io)
const lines = (text: string): string[] => text.trimEnd().split('\n').sort()

test('produce sends its arguments, and consume without a group reads them on every run', async () => {
  const sent = await run(['produce', '-t', 'demo', 'hello world', '你好'], terminal('ignored\n'))
  expect(sent.notes).toContain('2 messages acknowledged')
  for (let attempt = 0; attempt < 2; attempt++) {
    const { out, notes } = await run(['consume', '-t', 'demo', '--count', '2'])
    expect(lines(out)).toEqual(['hello world', '你好'])
    expect(notes).toBe('2 messages consumed\n')
  }
  expect((await run(['group', 'list'])).out).toBe('')
})

test('concurrent consumers without a group keep separate topics and filters', async () => {
  const subscriptions = [
    ['orders', 'A'],
    ['orders', 'B'],
    ['payments', 'A'],
  ] as const
  const sendAll = async (suffix: string): Promise<void> => {
    for (const [topic, tag] of subscriptions) {
      await run(['produce', '-t', topic, '--tag', tag, `${topic} ${tag} ${suffix}`])
    }
  }
  await sendAll('1')
  const consumers = subscriptions.map(([topic, tag]) => {
    const io = terminal()
    return { io, name: `${topic} ${tag}`, result: run(['consume', '-t', topic, '--filter', tag, '--count', '2'], io) }
  })
  await until('the first messages', () => consumers.every(({ io }) => io.text().out !== ''))
  await sendAll('2')
  for (const { name, result } of consumers) expect(lines((await result).out)).toEqual([`${name} 1`, `${name} 2`])
})

import { expect, test } from 'vitest'
import { register as consume } from '../../src/cli/commands/messages/consume.ts'
import { register as message } from '../../src/cli/commands/messages/message.ts'
import { formatTable, printJson, printStatus } from '../../src/cli/support/client-io.ts'
import { lineFormatter } from '../../src/process/pino-log.ts'
import { describeError } from '../../src/process/user-errors.ts'
import { FakeCluster } from '../support/fake-broker.ts'
import { opened } from '../support/open.ts'
import { runWith, terminal } from '../support/terminal.ts'

const HOSTILE = 'a\u001b]0;title\u0007\u009b2J\rb\u202e'
const CONTROL = /(?!\n)[\p{Cc}\p{Bidi_Control}]/u
const run = runWith([message, consume])

async function withHostileMessage(): Promise<string[]> {
  const fake = opened(await FakeCluster.start())
  fake.createTopic('T', 1)
  fake.put('T', 0, HOSTILE, `TAGS\u0001${HOSTILE}\u0002${HOSTILE}\u0001x`, { bornTimestampMs: Number.MAX_SAFE_INTEGER })
  return ['-n', fake.namesrv, '-t', 'T']
}

test('message commands print no control character of a message, and JSON keeps its meaning', async () => {
  const topic = await withHostileMessage()
  const get = ['message', 'get', ...topic, '--broker', 'broker-a', '--queue', '0', '--offset', '0']
  for (const args of [get, [...get, '--json'], ['message', 'print', ...topic]]) {
    const { out, error } = await run(args)
    expect(error).toBeUndefined()
    expect(out).toContain('title')
    expect(out).not.toMatch(CONTROL)
    if (args.includes('--json')) expect(JSON.parse(out)).toMatchObject({ body: HOSTILE, tag: HOSTILE })
  }
})

test('consume escapes a body for a terminal, and writes it as it is to a pipe', async () => {
  const args = ['consume', ...(await withHostileMessage()), '--count', '1']
  expect((await run(args)).out).toBe(`${HOSTILE}\n`)
  const tty = terminal()
  Object.assign(tty.io.output, { isTTY: true })
  expect((await run(args, tty)).out).toBe('a\\u001b]0;title\\u0007\\u009b2J\\u000db\\u202e\n')
})

test('tables, status lines and errors are escaped, and a cell cannot add a row', async () => {
  const at = terminal()
  printStatus(at.io, HOSTILE)
  await printJson(at.io, HOSTILE)
  await new Promise(setImmediate)
  const table = formatTable(['id'], [[`${HOSTILE}\nforged`]])
  for (const text of [table, describeError(new Error(HOSTILE)), at.text().notes, at.text().out]) {
    expect(text).not.toMatch(CONTROL)
  }
  expect(table.trimEnd().split('\n')).toHaveLength(2)
})

test.each([false, true])('a log entry is escaped (terminal: %s)', async (isTerminal) => {
  const format = await lineFormatter(isTerminal)
  const text = format(
    `${JSON.stringify({ level: 30, msg: `${HOSTILE}\nforged`, [HOSTILE]: HOSTILE, err: { stack: HOSTILE } })}\n`,
  )
  // oxlint-disable-next-line no-control-regex -- the colors of the formatter
  expect(text.replace(/\u001b\[\d+m/g, '')).not.toMatch(CONTROL)
  expect(text).not.toContain('\nforged')
})

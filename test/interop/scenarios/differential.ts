/** Runs one script against a stock broker and RaftMQ. Each step must give the same result or a known difference. */
import assert from 'node:assert/strict'
import { assignments } from '../differential/assignments.ts'
import { attributes } from '../differential/attributes.ts'
import { clients } from '../differential/clients.ts'
import { consumers } from '../differential/consumers.ts'
import { differences } from '../differential/differences.ts'
import { reads } from '../differential/reads.ts'
import { replies } from '../differential/replies.ts'
import { creations, sends } from '../differential/sends.ts'
import { runSteps, type Step } from '../differential/steps.ts'
import { ends, halfMessages } from '../differential/transactions.ts'
import { Driver } from '../support/driver.ts'
import { leaderAddress, startRaftmq } from '../support/raftmq.ts'
import { pause, type Scenario } from '../support/scenario.ts'
import { startStock } from '../support/stock.ts'
import { closeAll, startAll, type Target } from '../support/target.ts'

const first: readonly Step[] = [...creations, ...sends, ...halfMessages]
const then: readonly Step[] = [...reads, ...consumers, ...ends, ...assignments, ...replies, ...attributes]
const script: readonly Step[] = [...first, ...then, ...clients]
const properties = [
  // Disabled by default in a stock broker, but enabled by `raftmq up`.
  'enablePropertyFilter=true',
  'recallMessageEnable=true',
  // Each check stores the open half messages again, which would make query results depend on timing.
  'transactionCheckInterval=3600000',
]

export const differential: readonly Scenario[] = [
  {
    name: 'raw requests and client calls give the same results as on a stock broker',
    skip: (target) => (target.name === 'raftmq' ? undefined : 'the stock broker is the reference'),
    timeoutMs: 300_000,
    async run(context) {
      assert.equal(new Set(script.map(({ name }) => name)).size, script.length, 'step names are unique')
      // Use dedicated clusters: all delayed messages share the same queues.
      const targets = await startAll([startRaftmq, () => startStock({ properties })])
      try {
        const name = (prefix: string): string => context.name(`diff-${prefix}`)
        const [raftmq = [], stock = []] = await Promise.all(targets.map((target) => runAgainst(target, name)))
        const wrong = script.flatMap((step, at) => mismatchOf(step.name, raftmq[at] ?? '', stock[at] ?? ''))
        assert.equal(wrong.length, 0, `${wrong.length} of ${script.length} steps:\n${wrong.join('\n')}`)
        context.note(`${script.length} steps, ${Object.keys(differences).length} known to differ`)
      } finally {
        await closeAll(targets)
      }
    },
  },
]

async function runAgainst(target: Target, name: (prefix: string) => string): Promise<string[]> {
  const driver = await Driver.start({ release: 'client-5.5', namesrv: target.namesrv })
  try {
    // A stock broker indexes messages and registers topics asynchronously.
    const { namesrv } = target
    const context = { address: await leaderAddress(namesrv), namesrv, driver, name, notes: new Map<string, string>() }
    const setupResults = await runSteps(first, context)
    await pause(1_500)
    const rest = await Promise.all([runSteps(then, context), runSteps(clients, context)])
    return [...setupResults, ...rest.flat()]
  } finally {
    await driver.close()
  }
}

export function mismatchOf(name: string, raftmq: string, stock: string, table = differences): string[] {
  const known = table[name]
  if (known === undefined) return raftmq === stock ? [] : [`${name}\n    stock ${stock}\n    here  ${raftmq}`]
  if (known.raftmq === raftmq && known.stock === stock) return []
  return [
    `${name} does not match its known difference (${known.reason})\n    stock ${stock}, known as ${known.stock}\n    here  ${raftmq}, known as ${known.raftmq}`,
  ]
}

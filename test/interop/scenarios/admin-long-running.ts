/** mqadmin commands that run until they are stopped. */
import assert from 'node:assert/strict'
import { sendRaw } from '../../../testkit/raw-request.ts'
import { linesOf, startJava, stop } from '../../../testkit/java/jvm.ts'
import { classPath } from '../../../testkit/java/maven.ts'
import { leaderAddress } from '../support/raftmq.ts'
import { type Scenario, until } from '../support/scenario.ts'

/** Runs the command until `condition` is true and returns its output lines. */
async function runUntil(
  args: readonly string[],
  what: string,
  condition: (lines: readonly string[]) => boolean | Promise<boolean>,
): Promise<string[]> {
  const main = 'org.apache.rocketmq.tools.command.MQAdminStartup'
  const child = startJava({ classPath: await classPath('tools-5.5'), main, arguments: args })
  const lines: string[] = []
  linesOf(child, (line) => lines.push(line))
  child.stderr?.on('data', (chunk: Buffer) => lines.push(chunk.toString()))
  try {
    await until(
      what,
      () => condition(lines),
      () => lines,
    )
    assert.equal(child.exitCode, null, 'the command is still running')
  } finally {
    await stop(child)
  }
  assert.doesNotMatch(lines.join('\n'), /Exception/)
  return lines
}

export const adminLongRunning: readonly Scenario[] = [
  {
    name: 'mqadmin clusterRT sends repeatedly without failures',
    async run({ target }) {
      const args = ['clusterRT', '-n', target.namesrv, '-a', '5', '-i', '1']
      const row = new RegExp(`^${target.cluster} +${target.brokers[0]} +[\\d.]+ +5 +0 *$`)
      const rowsOf = (lines: readonly string[]): string[] => lines.filter((line) => row.test(line))
      const lines = await runUntil(args, 'three rows', (printed) => rowsOf(printed).length >= 3)
      assert.match(lines[0] ?? '', /^#Cluster Name +#Broker Name +#RT +#successCount +#failCount/)
    },
  },
  {
    name: 'mqadmin startMonitoring starts its consumer and keeps running',
    async run({ target }) {
      const leader = await leaderAddress(target.namesrv)
      const isConsuming = async (): Promise<boolean> =>
        (await sendRaw(leader, 203, { consumerGroup: '__MONITOR_CONSUMER' })).code === 0
      await runUntil(['startMonitoring', '-n', target.namesrv], 'its consumer', isConsuming)
    },
  },
]

import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { Driver } from '../support/driver.ts'
import { raftmqProgram } from '../support/raftmq.ts'
import { pause, type Scenario, until } from '../support/scenario.ts'
import { mqadminWith } from '../support/stock.ts'
import { certificatePath, startTlsServers, trusting, verifying } from '../support/tls-servers.ts'

const run = promisify(execFile)

/** Runs the `raftmq` CLI with the test CA in its environment. */
async function raftmq(...args: readonly string[]): Promise<string> {
  const env = { ...process.env, RAFTMQ_TLS_CA: certificatePath('authority.pem') }
  return (await run(process.execPath, [raftmqProgram(), ...args], { env, timeout: 60_000 })).stdout
}

export const tls: readonly Scenario[] = [
  {
    name: 'TLS: stock clients, mqadmin and raftmq work with a TLS-only name server, master and slave',
    timeoutMs: 240_000,
    async run(context) {
      const servers = await startTlsServers()
      const { namesrv, pair } = servers
      const drivers: Driver[] = []
      const driver = async (
        release: 'client-5.5' | 'client-4.9',
        properties: Record<string, string>,
      ): Promise<Driver> => {
        const started = await Driver.start({ release, namesrv, properties })
        drivers.push(started)
        return started
      }
      try {
        pair.master.start()
        pair.slave.start()
        // Wait until both nodes are registered.
        for (let tries = 0; ; tries++) {
          const status = await raftmq('status', '-n', namesrv).catch(String)
          if ([pair.master, pair.slave].every(({ address }) => status.includes(address))) break
          if (tries > 100) throw new Error(`the master and slave did not register:\n${status}\n${pair.output()}`)
          await pause(200)
        }
        const topic = context.name('tls')
        const createCommand = [
          'updateTopic',
          '-n',
          namesrv,
          '-b',
          pair.master.address,
          '-t',
          topic,
          '-r',
          '4',
          '-w',
          '4',
        ]
        assert.match(await mqadminWith(verifying, createCommand), /success/)

        const consumer = await driver('client-5.5', verifying)
        await consumer.call('push', { id: 'c', group: context.name('c-tls'), topic })
        for (const [release, properties] of [
          ['client-5.5', trusting],
          ['client-4.9', verifying],
        ] as const) {
          const producer = await driver(release, properties)
          await producer.call('producer', { id: 'p', group: context.name('p-tls') })
          // SEND_OK from a SYNC_MASTER means that the slave has the message too.
          const sent = await producer.send('p', { topic, body: release, count: 50 })
          assert.deepEqual([...new Set(sent.map(({ status }) => status))], ['SEND_OK'], pair.output())
        }
        const received = (): number => new Set(consumer.received('c').map(({ body }) => body)).size
        await until('everything is consumed', () => received() === 100, received)

        const plaintext = await Driver.start({ release: 'client-5.5', namesrv })
        drivers.push(plaintext)
        await plaintext.call('producer', { id: 'p', group: context.name('p-clear') })
        await assert.rejects(plaintext.send('p', { topic, body: 'plaintext' }))
      } finally {
        await Promise.all(drivers.map((one) => one.close()))
        await servers.close()
      }
    },
  },
]

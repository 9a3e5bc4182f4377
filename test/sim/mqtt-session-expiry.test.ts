/** The built-in limit of 7 days ends a persistent MQTT session only if its room is needed. */
import { expect, test } from 'vitest'
import { callAsGateway } from '../../sim/node/features/gateway-call.ts'
import { BROKER } from '../../sim/node/machine.ts'
import { passHours } from '../../sim/node/passing-days.ts'
import { runWithTimeout } from '../../sim/node/recovery-phase.ts'
import { NEVER } from '../../src/broker/extensions/mqtt/table.ts'
import { errorCode } from '../../src/lib/errors.ts'
import { idleGroup } from './scripted-requests.ts'

const WEEK_SECONDS = 7 * 86_400

async function groupWith(properties: Record<string, number> = {}) {
  const { cluster, host, run, wait } = await idleGroup({ nodes: 1 }, (created) => {
    created.propertiesOf = () => properties
  })
  await wait(3_000)
  let token = 0
  return {
    set: (value: string) => run(host.admin.updateConfig(BROKER, { mqttMaxSessionExpirySeconds: value })),
    /** Connects and disconnects, and resolves with whether the session existed, or with the code of the refusal. */
    visit(this: void, clientId: string, expirySeconds = NEVER): Promise<boolean | string | undefined> {
      const connection = { gateway: 'sim', token: ++token }
      const session = { ...connection, clientId, isClean: false, expirySeconds }
      const visit = async (): Promise<boolean> => {
        const { isResumed } = await callAsGateway(host, cluster.leader, 'mqttConnect', session)
        await callAsGateway(host, cluster.leader, 'mqttDisconnect', connection)
        return isResumed
      }
      return run(visit().catch(errorCode))
    },
    async passEightDays(this: void): Promise<void> {
      await runWithTimeout(cluster, 600_000, 'eight days', passHours(cluster, host, 8 * 24))
      await wait(70_000)
    },
  }
}

test('a session outlives the built-in limit, but not the time that its client has asked for', async () => {
  const { visit, passEightDays } = await groupWith()
  const visitAll = async () => [await visit('a'), await visit('b', 2 * WEEK_SECONDS), await visit('c', WEEK_SECONDS)]
  await visitAll()
  await passEightDays()
  expect(await visitAll()).toEqual([true, true, false])
})

test('a limit of 7 days that was chosen ends it, until the built-in one is restored', async () => {
  const { set, visit, passEightDays } = await groupWith()
  await visit('device')
  await set(String(WEEK_SECONDS))
  await passEightDays()
  await set('default')
  expect(await visit('device')).toBe(false)
  await passEightDays()
  expect(await visit('device')).toBe(true)
})

test('abandoned sessions make room for new ones', async () => {
  const { visit, passEightDays } = await groupWith({ mqttMaxSessionBytes: 60_000 })
  async function fill(prefix: string): Promise<number> {
    for (let count = 0; ; count++) {
      const outcome = await visit(`${prefix}${count}`)
      if (outcome === false) continue
      expect(outcome).toBe('BROKER_LIMIT_EXCEEDED')
      return count
    }
  }
  const abandoned = await fill('old')
  expect([abandoned > 20, await fill('early')]).toEqual([true, 0])
  await passEightDays()
  expect(await fill('new')).toBeGreaterThan(abandoned / 8)
})

/** The users of the abuse suite. */
import { Access, AdminConnection } from '../../src/client/index.ts'
import { silentLog } from '../../src/lib/log.ts'
import type { Credentials } from '../../src/net/signing-key.ts'
import { HONEST_NAME, retrying } from '../fuzz/honest-clients.ts'
import { FUZZ_NAME } from '../fuzz/requests.ts'
import { admin } from '../fuzz/target.ts'

const userNamed = (accessKey: string): Credentials => ({ accessKey, secretKey: `the password of ${accessKey}` })

/** Has a password and no ACL. */
export const nobody = userNamed('nobody')
/** Hostile, and may do everything with the topics and groups that begin with its name. */
export const shop = userNamed('shop')
/** An ordinary user, so that it is subject to the same limits as `shop`. */
export const honest = userNamed(HONEST_NAME)

/** Another honest user, who creates and deletes a little of everything. */
export const visitor = userNamed('visitor')

/** Hostile, and may send to the topic `MQTT` as a RocketMQ producer. */
export const bridge = userNamed('bridge')

const allOf = ({ accessKey }: Credentials): string[] =>
  ['Topic:', 'Group:', 'Topic:MQTT/', 'Topic:JMS_TEMP_', 'Topic:%LMQ%'].map((prefix) => `${prefix}${accessKey}*`)

const resources = new Map([
  [nobody, []],
  [bridge, ['Topic:MQTT']],
  [shop, [...allOf(shop), `Topic:${FUZZ_NAME}`, `Group:${FUZZ_NAME}`]],
  [honest, [...allOf(honest), 'Topic:large']],
  [visitor, allOf(visitor)],
])

/** `shop` may also use the resources in `granted`. */
export async function createUsers(namesrv: string, granted: readonly string[] = []): Promise<void> {
  const connection = new AdminConnection({ namesrv, log: silentLog, ...admin })
  const access = new Access(connection)
  try {
    await retrying(() => access.users())
    for (const [{ accessKey, secretKey }, allowed] of resources) {
      await access.createUser(accessKey, { password: secretKey, userType: 'Normal' })
      const rules = [...allowed, ...(accessKey === shop.accessKey ? granted : [])].map((resource) => ({
        resource,
        actions: ['All'],
        sourceIps: [],
        decision: 'Allow' as const,
      }))
      if (rules.length > 0) await access.setAcl(accessKey, rules)
    }
  } finally {
    connection.close()
  }
}

/**
 * Whatever one tenant does, the other's history is unchanged, and nothing outside its ACL is read. Each case runs twice
 * in simulated time, with and without the attacker. The attacker knows every value that the victim has sent or
 * received, except its bodies and secret ids. It runs the victim's workflows with altered requests and arbitrary
 * properties, also just ahead of the victim, repeats the victim's requests, and calls any operation.
 *
 * `TENANT_RUNS` sets the number of cases, and `PROPERTY_SEED` the seed.
 */
import { inspect, isDeepStrictEqual } from 'node:util'
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { aclCommands } from '../../../../src/broker/foundation/auth/acls.ts'
import { userCommands } from '../../../../src/broker/foundation/auth/users.ts'
import { subscriptionGroup } from '../../../../src/broker/foundation/metadata/subscription-groups.ts'
import { topicConfig } from '../../../../src/broker/foundation/metadata/topics.ts'
import { type Description, describe, isObject } from '../../../../src/lib/guards.ts'
import { type Random, seededRandom } from '../../../../src/lib/prng.ts'
import { LiteAttribute } from '../../../../src/domain/topic-flags.ts'
import { listingsIn } from '../../../../src/message/logical-queues.ts'
import { parseProperties, PropertyName, propertyText } from '../../../../src/message/properties.ts'
import { decodeRecord } from '../../../../src/message/record.ts'
import { SystemTopic } from '../../../../src/message/topic-name.ts'
import { propertiesFrom } from '../../../../src/message/trust.ts'
import { isOperationName, type OperationName, operations } from '../../../../testkit/operations.ts'
import { createHarness } from '../../../gateway/remoting/bindings/harness.ts'
import { liteOf, pick, recent, Tenant, WORKFLOWS } from './tenant.ts'

const RUNS = Number(process.env['TENANT_RUNS'] ?? 60)
/**
 * Longer than the period of offset commits, which the tenants share, so that a commit is stored before the next step.
 */
const STEP_MS = 250
const SECRET = 'SECRET'
const OPERATIONS = Object.keys(operations)
  .filter(isOperationName)
  .filter((name) => operations[name].isInternal !== true)

const VICTIM = { username: 'bank', topic: 'bank', group: 'tellers', marker: SECRET }
const ATTACKER = { username: 'bank2', topic: 'bank2', group: 'tellers2', marker: 'public' }
/** Its send-back topic has the name of the victim's POP retry topic. */
const COLLIDING_GROUP = 'tellers_bank'

type Rule = readonly [resource: string, actions: readonly ('All' | 'Pub' | 'Sub' | 'Get')[], decision?: 'Deny']
const owned = (tenant: typeof VICTIM): Rule[] =>
  [
    ...[tenant, liteOf(tenant)].flatMap(({ topic, group }) => [
      `Topic:${topic}`,
      `Topic:%DLQ%${group}`,
      `Group:${group}`,
    ]),
    `Topic:MQTT/${tenant.topic}/*`,
    `Topic:%LMQ%${tenant.topic}`,
    'Topic:JMS_TEMP_*',
  ].map((name) => [name, ['All']])
const ACLS: Readonly<Record<string, readonly Rule[]>> = {
  own: owned(ATTACKER),
  similarNames: [...owned(ATTACKER), [`Group:${COLLIDING_GROUP}`, ['Sub', 'Get']]],
  allGroups: [...owned(ATTACKER), ['Group:*', ['Get']]],
  allButDenied: [
    ...owned(ATTACKER),
    ['Topic:*', ['Sub', 'Get']],
    ['Group:*', ['Get']],
    ['Topic:bank', ['All'], 'Deny'],
    ['Topic:bank-lite', ['All'], 'Deny'],
    ['Topic:MQTT/bank/*', ['All'], 'Deny'],
  ],
}

const GROUPS = [VICTIM.group, ATTACKER.group, liteOf(VICTIM).group, liteOf(ATTACKER).group, COLLIDING_GROUP]
const TOPICS = [
  ...[VICTIM, ATTACKER].flatMap(({ topic, group }) => [
    topic,
    `%RETRY%${group}`,
    `%DLQ%${group}`,
    `%RETRY%${group}_${VICTIM.topic}`,
    `%RETRY%${group}+${VICTIM.topic}`,
    `${topic}-lite`,
    `%LMQ%${topic}`,
    `JMS_TEMP_${topic}`,
    `%LMQ%$${topic}-lite$key0`,
  ]),
  ...Object.values(SystemTopic),
  'MQTT',
]

/** These change what a send does, and an arbitrary value mostly makes it fail. */
const DECISIVE: readonly string[] = [
  ...propertiesFrom('request'),
  PropertyName.UNIQ_KEY,
  PropertyName.PGROUP,
  PropertyName.INNER_NUM,
  PropertyName.TIMER_DEL_UNIQKEY,
  PropertyName.TIMER_OUT_MS,
  PropertyName.CHECK_IMMUNITY_TIME_IN_SECONDS,
]
const OTHER_PROPERTIES = Object.values(PropertyName).filter((name) => !DECISIVE.includes(name))

function contains(value: unknown, text: string): boolean {
  if (typeof value === 'string' || Buffer.isBuffer(value)) return value.includes(text)
  return typeof value === 'object' && value !== null && Object.values(value).some((part) => contains(part, text))
}

/** What the attacker has seen, from which it makes requests. */
class Knowledge {
  /** By the name of the field in which they appeared. */
  readonly #values = new Map<string, unknown[]>([
    ['topic', [...TOPICS]],
    ['group', [...GROUPS]],
  ])
  readonly #texts: string[] = ['', '*', 'key0', 'key1', ...GROUPS, ...TOPICS]
  readonly requests: { readonly name: OperationName; readonly request: unknown }[] = []

  /** From the response to the latest send. */
  lastQueueOffset = -1

  learn(value: unknown, field = ''): void {
    if (value === undefined || Buffer.isBuffer(value)) return
    if (Array.isArray(value)) for (const item of value) this.learn(item, field)
    else if (isObject(value)) for (const [name, part] of Object.entries(value)) this.learn(part, name)
    else if (!contains(value, SECRET)) {
      this.#values.set(field, [...(this.#values.get(field) ?? []).filter((known) => known !== value), value])
      if (typeof value === 'string' && !this.#texts.includes(value)) this.#texts.push(value)
    }
  }

  /**
   * Properties with values that are known, or with a guess of a position: that of the last message, of this one or of
   * the next.
   */
  properties(random: Random, names: readonly string[]): string {
    const position = (): number => this.lastQueueOffset + (pick(random, [0, 1, 2, 2]) ?? 0)
    const value = (name: string): unknown => {
      const seen = random.next() < 0.7 ? recent(random, this.#values.get(name) ?? []) : undefined
      return seen ?? (random.next() < 0.75 ? position() : pick(random, this.#texts))
    }
    return propertyText(names.map((name) => [name, String(value(name))]))
  }

  /** With `original`, only some parts differ from that. */
  generate(random: Random, description: Description, field: string, original?: unknown): unknown {
    if (description.kind === 'optional') {
      return original === undefined && random.next() < 0.5
        ? undefined
        : this.generate(random, description.value, field, original)
    }
    if (description.kind === 'struct') {
      const fields = Object.entries(description.fields)
      const old = isObject(original) ? original : undefined
      const isKept = (name: string): boolean =>
        old !== undefined && !contains(old[name], SECRET) && random.next() > 1.5 / fields.length
      return Object.fromEntries(
        fields.map(([name, part]) => [
          name,
          isKept(name) ? old?.[name] : this.generate(random, part, name, old?.[name]),
        ]),
      )
    }
    if (description.kind === 'list') {
      const items: readonly unknown[] = Array.isArray(original) ? original : [undefined]
      return items.map((item) => this.generate(random, description.item, field.replace(/s$/, ''), item))
    }
    const kind =
      /group/i.test(field) && !field.includes('producer') ? 'group' : field.startsWith('topic') ? 'topic' : field
    const seen = random.next() < 0.85 ? pick(random, this.#values.get(kind) ?? []) : undefined
    switch (description.kind) {
      case 'string':
        return typeof seen === 'string' ? seen : pick(random, this.#texts)
      case 'number':
        return typeof seen === 'number'
          ? seen
          : field === 'endMs'
            ? 2 ** 50
            : Math.max(description.min, random.integer(0, 3))
      case 'boolean':
        return random.next() < 0.5
      case 'literal':
        return pick(random, description.choices)
      case 'bytes':
        return Buffer.from('forged')
      case 'either':
        return this.generate(random, pick(random, description.choices) ?? description, field)
      case 'tuple':
        return description.items.map((item) => this.generate(random, item, field))
      case 'record':
        return {}
      case 'json':
      case 'unknown':
    }
    return seen
  }
}

/**
 * Each case uses few workflows, so that they meet, and omits the properties that would hide others (Groce et al.,
 * "Swarm Testing", 2012).
 */
const cases = fc.noBias(
  fc.record({
    acl: fc.constantFrom(...Object.keys(ACLS)),
    workflows: fc.uniqueArray(fc.constantFrom(...WORKFLOWS), { minLength: 1, maxLength: 2 }),
    decisive: fc.shuffledSubarray([...DECISIVE], { maxLength: 2 }),
    omitted: fc.shuffledSubarray(OTHER_PROPERTIES, { maxLength: 16 }),
    steps: fc.array(
      fc.tuple(
        fc.oneof(
          { weight: 3, arbitrary: fc.constant('victim') },
          { weight: 8, arbitrary: fc.constant('preempt') },
          { weight: 4, arbitrary: fc.constant('imitate') },
          { weight: 3, arbitrary: fc.constant('repeat') },
          { weight: 1, arbitrary: fc.constant('retry') },
          { weight: 2, arbitrary: fc.constant('any') },
          { weight: 1, arbitrary: fc.constant('wait') },
        ),
        fc.noShrink(fc.noBias(fc.nat())),
      ),
      { maxLength: 120, size: 'max' },
    ),
  }),
)
type Case = typeof cases extends fc.Arbitrary<infer Value> ? Value : never

async function createBroker(acl: readonly Rule[]) {
  const harness = createHarness({ options: { authenticationEnabled: true, authorizationEnabled: true } })
  const { log, topics, groups } = harness
  for (const [{ username, ...tenant }, rules] of [
    [VICTIM, owned(VICTIM)],
    // Sending to another's temporary queue is how a reply works, and would change the victim's history.
    [ATTACKER, [...acl, ['Topic:JMS_TEMP_bank', ['Pub'], 'Deny']]],
  ] as const) {
    await log.command(
      userCommands.create({
        user: { username, password: SECRET, userType: 'Normal', userStatus: 'enable' },
        isBySuper: true,
      }),
    )
    const entries = rules.map(([resource, actions, decision]) => ({
      resource,
      actions,
      sourceIps: [],
      decision: decision ?? ('Allow' as const),
    }))
    await log.command(aclCommands.update({ username, policies: [{ policyType: 'Custom', entries }] }))
    const lite = liteOf(tenant)
    const queues = { readQueueNums: 1, writeQueueNums: 1 }
    await log.command(topics.commands.create(topicConfig(tenant.topic, queues)))
    await log.command(
      topics.commands.update({ rows: [topicConfig(lite.topic, queues)], changes: [{ '+message.type': 'LITE' }] }),
    )
    await log.command(
      groups.commands.update({
        rows: [subscriptionGroup(lite.group)],
        changes: [{ [`+${LiteAttribute.bindTopic}`]: lite.topic }],
      }),
    )
  }
  harness.schedule.start()
  return harness
}

async function run({ acl, workflows, decisive, omitted, steps }: Case, isAttacked: boolean) {
  const harness = await createBroker(ACLS[acl] ?? [])
  const knowledge = new Knowledge()
  const trace: (readonly [label: string, value: unknown])[] = []
  const leaks: unknown[] = []
  const observer = (who: string) => (label: string, value: unknown) => {
    if (!isAttacked) return
    trace.push([`${who} ${label}`, value])
    knowledge.learn(value)
    if (who === 'victim' && isObject(value) && typeof value['properties'] === 'string') {
      knowledge.learn(Object.fromEntries(parseProperties(value['properties'])))
    }
    if (isObject(value) && 'messageId' in value && typeof value['queueOffset'] === 'number') {
      knowledge.lastQueueOffset = value['queueOffset']
    }
    const name = label.replace('request ', '')
    if (isOperationName(name)) knowledge.requests.push({ name, request: value })
    else if (who === 'attacker' && contains(value, SECRET)) leaks.push(value)
  }
  let random = seededRandom(0)
  let isAltering = false
  const forgedNames = (): string[] => [
    ...OTHER_PROPERTIES.filter((name) => !omitted.includes(name)),
    ...decisive.filter(() => random.next() < 0.3),
  ]
  const altered = (name: OperationName, request: unknown): unknown =>
    knowledge.generate(random, describe(operations[name].request), '', request)
  const victim = new Tenant(harness, { ...VICTIM, observe: observer('victim') })
  const attacker = new Tenant(harness, {
    ...ATTACKER,
    observe: observer('attacker'),
    alter(name, planned) {
      if (!isAltering) return planned
      let request = random.next() < 0.25 ? altered(name, planned) : planned
      if (isObject(request) && typeof request['properties'] === 'string') {
        request = { ...request, properties: request['properties'] + knowledge.properties(random, forgedNames()) }
      }
      return operations[name].request(request) ? request : planned
    },
  })
  const attempt = async (name: OperationName | undefined, original?: unknown): Promise<void> => {
    const request = name && altered(name, original)
    if (name !== undefined && operations[name].request(request)) await attacker.call(name, request)
  }
  const wait = async (ms: number, turns = 8): Promise<void> => {
    harness.clock.stall(ms)
    await harness.turn(turns)
  }

  try {
    await victim.start(workflows)
    if (isAttacked) await attacker.start(workflows)
    for (const [kind, seed] of steps) {
      await wait(STEP_MS, 2)
      random = seededRandom(seed)
      const workflow = pick(random, workflows) ?? 'pull'
      isAltering = kind === 'imitate' || kind === 'preempt'
      // Both make the same choices, as if the attacker had predicted those of the victim.
      const step = (tenant: Tenant): Promise<unknown> => tenant.step(workflow, seededRandom(seed + 1))
      if (isAttacked && isAltering) {
        await step(attacker)
        // The second request meets what the first has changed.
        isAltering = false
        if (random.next() < 0.5) await attacker.retry()
      }
      if (kind === 'victim' || kind === 'preempt') await step(victim)
      else if (kind === 'wait') await wait(pick(random, [1_000, 11_000, 31_000]) ?? 0)
      else if (!isAttacked || kind === 'imitate') continue
      else if (kind === 'retry') await attacker.retry()
      else if (kind === 'any') await attempt(pick(random, OPERATIONS))
      else {
        const earlier = pick(random, knowledge.requests)
        await attempt(earlier?.name, earlier?.request)
      }
    }
    isAltering = false
    if (isAttacked) await readEverything(attacker, harness.log.all())
    for (const ms of [11_000, 21_000]) await wait(ms)
    await victim.finish()
    if (isAttacked) await attacker.finish()
    return { history: victim.history, leaks, trace }
  } finally {
    await harness.services.close()
  }
}

/** The attacker tries to read each of the victim's messages where it is stored or listed. */
async function readEverything(attacker: Tenant, records: readonly Buffer[]): Promise<void> {
  const messages = records.map((record) => decodeRecord(record, 0)).filter(({ body }) => body.includes(SECRET))
  const listed = messages.flatMap((one) =>
    listingsIn(one.topic, one.properties, 0, one.properties.length).map(({ name, queueOffset }) => ({
      ...one,
      topic: name,
      queueOffset,
    })),
  )
  for (const { topic, queueId, queueOffset, offset } of new Map(
    [...messages, ...listed].map((one) => [one.topic, one]),
  ).values()) {
    const queue = { topic, queueId, group: ATTACKER.group, maxCount: 32 }
    await attacker.call('pull', { ...queue, queueOffset, filter: { expression: '*' } })
    await attacker.call('peek', queue)
    await attacker.browse(topic)
    await attacker.call('viewMessage', { offset })
    await attacker.call('sendBack', { group: ATTACKER.group, offset, delayLevel: -1 })
    await attacker.call('queryMessages', { topic, by: 'key', key: 'key0', maxCount: 32, beginMs: 0, endMs: 2 ** 50 })
  }
}

async function check(one: Case, property: 'history' | 'leaks'): Promise<void> {
  const attacked = await run(one, true)
  const expected = property === 'leaks' ? [] : (await run(one, false)).history
  if (isDeepStrictEqual(attacked[property], expected)) return
  const lines = attacked.trace.map(
    ([label, value]) => `${label} ${inspect(value, { depth: 4, compact: true, breakLength: Infinity })}`,
  )
  expect(attacked[property], lines.map((line) => line.slice(0, 400)).join('\n')).toEqual(expected)
}

const TIMEOUT_MS = 300_000 + RUNS * 5_000

// A workflow that always fails would pass the other tests.
test.each(WORKFLOWS)('the victim succeeds with %s', async (workflow) => {
  const steps = Array.from({ length: 20 }, (_, seed): Case['steps'][number] => ['victim', seed])
  const { history } = await run({ acl: 'own', workflows: [workflow], decisive: [], omitted: [], steps }, false)
  expect(history.filter((line) => /^\w+ (?:BROKER_|waits)/.test(line) && !line.startsWith('recall'))).toEqual([])
})

test("a tenant cannot change the other's history", { timeout: TIMEOUT_MS }, async () => {
  await fc.assert(
    fc.property(cases, (one) => check(one, 'history')),
    { numRuns: RUNS },
  )
})

test('a tenant reads nothing outside its ACL', { timeout: TIMEOUT_MS }, async () => {
  await fc.assert(
    fc.property(cases, (one) => check(one, 'leaks')),
    { numRuns: Math.ceil(RUNS / 2) },
  )
})

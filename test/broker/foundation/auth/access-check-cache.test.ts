/** Memory bounds of the authentication and authorization caches. */
import { expect, test } from 'vitest'
import { AclPolicy } from '../../../../src/broker/foundation/auth/acl-policy.ts'
import { Signatures } from '../../../../src/remoting/signature.ts'
import { collectGarbage } from '../../../support/collect-garbage.ts'
import { SigningKey } from '../../../../src/net/signing-key.ts'

const MiB = 1024 * 1024

/** The heap bytes retained by the value that `work` returns. */
async function retainedBytes(work: () => { readonly isAlive: () => boolean }): Promise<number> {
  await collectGarbage()
  const before = process.memoryUsage().heapUsed
  const kept = work()
  await collectGarbage()
  const after = process.memoryUsage().heapUsed
  expect(kept.isAlive()).toBe(true)
  return after - before
}

const longName = (at: number): string => Buffer.alloc(2 * MiB, `${at} `).toString()

test('the signature cache does not retain oversized header field names', async () => {
  const retained = await retainedBytes(() => {
    const signatures = new Signatures()
    const key = new SigningKey('secret')
    const sign = (fields: number): string => {
      const short = Array.from({ length: fields }, (_, at) => [`f${at}`, 'x'] as const)
      return signatures.sign(key, Object.fromEntries([...short, [longName(fields), 'x']]))
    }
    for (let fields = 0; fields < 10; fields++) sign(fields)
    return { isAlive: () => sign(0) !== '' }
  })
  expect(retained).toBeLessThan(10 * MiB)
})

test('the decision cache does not retain oversized topic names', async () => {
  const retained = await retainedBytes(() => {
    const policy = new AclPolicy([])
    const decide = (at: number): string => policy.decide({ type: 'Topic', name: longName(at), actions: [] }, '::1')
    for (let at = 0; at < 10; at++) decide(at)
    return { isAlive: () => decide(0) === 'undecided' }
  })
  expect(retained).toBeLessThan(10 * MiB)
})

test('a cached decision is not used for another action, type, address or prefix', () => {
  const entry = { resource: 'Topic:ab', actions: ['Pub'], sourceIps: ['10.0.0.1'], decision: 'Allow' } as const
  const policy = new AclPolicy([{ policyType: 'Custom', entries: [entry] }])
  const allowed = { type: 'Topic', name: 'ab', actions: ['Pub'] } as const
  const decisions = [
    policy.decide(allowed, '10.0.0.1'),
    policy.decide({ ...allowed, actions: ['Sub'] }, '10.0.0.1'),
    policy.decide({ ...allowed, type: 'Group' }, '10.0.0.1'),
    policy.decide(allowed, '10.0.0.2'),
    policy.decide({ ...allowed, name: 'a', isPrefix: true }, '10.0.0.1'),
    policy.decide({ ...allowed, name: 'a' }, '10.0.0.1'),
  ]
  expect(decisions).toEqual(['Allow', 'undecided', 'undecided', 'undecided', 'Allow', 'undecided'])
})

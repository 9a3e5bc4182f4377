import { expect, test } from 'vitest'
import { applyToEach } from '../../../src/client/admin/base/apply-to-each.ts'
import { clientErrors } from '../../../src/client/core/errors.ts'

const denied = clientErrors.create('CLIENT_REJECTED', 'denied', { responseCode: 16 })
const late = clientErrors.create('CLIENT_TIMEOUT', 'timed out')
const fails = (error: Error) => () => Promise.reject(error)

test('tries every target, and says which have the change and which may have it', async () => {
  await expect(
    applyToEach([
      ['a', fails(denied)],
      ['b', () => Promise.resolve()],
      ['c', fails(late)],
    ]),
  ).rejects.toMatchObject({
    code: 'CLIENT_REJECTED',
    cause: { responseCode: 16 },
    applied: ['b'],
    failed: ['a', 'c'],
    message:
      'the change was applied to b, but failed on a (denied), c (timed out; it may have been applied there); repeat it to complete it',
  })
})

test('throws the original error if every target fails with it', async () => {
  await expect(
    applyToEach([
      ['a', fails(denied)],
      ['b', fails(denied)],
    ]),
  ).rejects.toBe(denied)
})

import { createHmac } from 'node:crypto'
import { expect, test } from 'vitest'
import { requestSigner, Signatures } from '../../src/remoting/signature.ts'
import { SigningKey } from '../../src/net/signing-key.ts'

const hmac = (secret: string, text: string): string => createHmac('sha1', secret).update(text).digest('base64')
const user = { accessKey: 'app', secretKey: 'secret' }

test('signs the field values in name order, followed by the body', () => {
  const header = { topic: 'T', queueId: 3, batch: false, Zone: 'z', omitted: undefined }
  const signed = requestSigner(user)({ code: 10, header, body: [Buffer.from('bo'), Buffer.from('dy')] })
  // Capitals come first: AARequest, AccessKey, Zone, batch, queueId, topic.
  expect(signed.header).toEqual({
    ...header,
    AARequest: 'raftmq-request:10;',
    AccessKey: 'app',
    Signature: hmac('secret', 'raftmq-request:10;appzfalse3Tbody'),
  })
  expect(requestSigner({ ...user, securityToken: 'tok' })({ code: 34 }).header).toEqual({
    AccessKey: 'app',
    AARequest: 'raftmq-request:34;',
    SecurityToken: 'tok',
    Signature: hmac('secret', 'raftmq-request:34;apptok'),
  })
})

test('a signature is valid only for its request and key', () => {
  const signatures = new Signatures()
  const fields = { AccessKey: 'app', topic: 'T' }
  const body = Buffer.from('body')
  const signature = hmac('secret', 'appTbody')
  const key = new SigningKey('secret')
  expect(signatures.isSignedBy(key, { code: 10, fields: { ...fields, Signature: signature }, body }, signature)).toBe(
    true,
  )
  expect(signatures.isSignedBy(new SigningKey('other'), { code: 10, fields, body }, signature)).toBe(false)
  expect(signatures.isSignedBy(key, { code: 10, fields: { ...fields, topic: 'U' }, body }, signature)).toBe(false)
  expect(signatures.isSignedBy(key, { code: 10, fields, body: Buffer.from('Body') }, signature)).toBe(false)
  for (const wrong of ['', 'ä'.repeat(28), `${signature}=`]) {
    expect(signatures.isSignedBy(key, { code: 10, fields, body }, wrong)).toBe(false)
  }
})

test('a signature of our client is valid for no other request code, however its fields are rearranged', () => {
  const signature = String(requestSigner(user)({ code: 28 }).header?.['Signature'])
  const isValid = (code: number, fields: Readonly<Record<string, string>>, body = ''): boolean =>
    new Signatures().isSignedBy(new SigningKey('secret'), { code, fields, body: Buffer.from(body) }, signature)
  const arrangements = [
    [{ AARequest: 'raftmq-request:28;', AccessKey: 'app' }],
    [{ A: 'raftmq-request:28;', AccessKey: 'app' }],
    [{ A: 'raftmq-', AA: 'request:28;', AccessKey: 'app' }],
    [{ A: 'raft' }, 'mq-request:28;app'],
  ] as const
  for (const [fields, body] of arrangements) {
    expect([28, 2, 3005].map((code) => isValid(code, fields, body))).toEqual([true, false, false])
  }
  expect(isValid(3005, { AccessKey: 'app' })).toBe(false)
  expect(isValid(3005, { AARequest: 'raftmq-request:3005;', AccessKey: 'app' })).toBe(false)
})

test('the field order cache distinguishes headers with equal field counts', () => {
  const signatures = new Signatures()
  const key = new SigningKey('secret')
  expect(signatures.sign(key, { b: '1', a: '2' }, undefined)).toBe(hmac('secret', '21'))
  expect(signatures.sign(key, { a: '1', b: '2' }, undefined)).toBe(hmac('secret', '12'))
  expect(signatures.sign(key, { d: '1', c: '2' }, undefined)).toBe(hmac('secret', '21'))
})

test('SigningKey matches createHmac for all key and message lengths', () => {
  for (const keyBytes of [1, 20, 63, 64, 65, 200]) {
    const secret = 'ä'.repeat(keyBytes / 2) + 'k'.repeat(keyBytes % 2)
    const key = new SigningKey(secret)
    for (const bytes of [0, 1, 55, 64, 1_000, 8_100, 8_191, 8_192, 100_000]) {
      const body = Buffer.alloc(bytes, 'body')
      const expected = createHmac('sha1', secret).update('tëxt').update(body).digest('base64')
      expect(key.sign('tëxt', [body.subarray(0, bytes >> 1), body.subarray(bytes >> 1)])).toBe(expected)
    }
  }
})

import { execFileSync, spawnSync } from 'node:child_process'
import { createPrivateKey, X509Certificate } from 'node:crypto'
import { appendFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { register as cert } from '../../src/cli/commands/access/cert.ts'
import { register as init } from '../../src/cli/commands/servers/init.ts'
import { systemClock } from '../../src/lib/clock.ts'
import { isIssuedBy } from '../../src/net/tls/chain.ts'
import { DAY_MS } from '../../src/tools/certificates/authority.ts'
import { readCertificates } from '../../src/tools/certificates/directory.ts'
import { pem } from '../support/certificates.ts'
import { contentsOf } from '../support/directory-contents.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { runWith, terminal } from '../support/terminal.ts'

const hasOpenSsl3 = /^OpenSSL [3-9]/.test(String(spawnSync('openssl', ['version']).stdout))

function commandsIn(dir: string) {
  const run = (line: string, daysLater = 0) => {
    const at = terminal()
    const clock = { ...systemClock, nowMs: () => systemClock.nowMs() + daysLater * DAY_MS }
    return runWith([cert])(['cert', ...line.split(' '), '--dir', dir], { ...at, io: { ...at.io, clock } })
  }
  const succeed = async (line: string, daysLater = 0) => {
    const outcome = await run(line, daysLater)
    expect(outcome.error).toBeUndefined()
    return outcome
  }
  return { dir, run, succeed, read: (path: string) => readCertificates(join(dir, path)) }
}

async function initialized() {
  const dir = temporaryDirectory()
  await runWith([init])(['init', '--out', dir, '--hosts', 'a,fd00::2', '--tls-names', '*.example.com'])
  return commandsIn(dir)
}

const keysIn = (dir: string) =>
  Object.fromEntries(Object.entries(contentsOf(dir)).filter(([path]) => path.endsWith('.key')))
const openssl = (cwd: string, line: string): string =>
  execFileSync('openssl', line.split(' '), { cwd, encoding: 'utf8', stdio: 'pipe' })

test('renewal keeps keys, subjects, names and the CA', async () => {
  const { dir, succeed, read } = await initialized()
  await succeed('issue --client shop')
  // An operator may delete a key after installing it.
  rmSync(join(dir, 'hosts/a/node.key'))
  const paths = ['hosts/a/node.pem', 'hosts/fd00::2/node.pem', 'clients/shop/client.pem']
  const before = contentsOf(dir)
  const { out } = await succeed('renew --json', 800)
  expect(JSON.parse(out).files).toEqual(paths.map((path) => join(dir, path)))
  const after = contentsOf(dir)
  expect(
    Object.keys(after)
      .filter((path) => after[path] !== before[path])
      .sort(),
  ).toEqual(paths.toSorted())
  for (const path of paths) {
    const old = new X509Certificate(before[path] ?? '')
    const [renewed] = read(path)
    expect([renewed.subject, renewed.subjectAltName, renewed.keyUsage]).toEqual([
      old.subject,
      old.subjectAltName,
      old.keyUsage,
    ])
    expect(renewed.publicKey.equals(old.publicKey)).toBe(true)
    expect(Math.round((Date.parse(renewed.validTo) - Date.parse(old.validTo)) / DAY_MS)).toBe(800)
    expect(statSync(join(dir, path)).mode & 0o777).toBe(0o600)
  }
  await succeed('renew --host A --add-names lb,a')
  expect(read('hosts/a/node.pem')[0].subjectAltName).toBe(
    'DNS:a, DNS:*.example.com, DNS:localhost, IP Address:127.0.0.1, DNS:lb',
  )
})

test('no command overwrites or deletes a key', async () => {
  const { dir, run, succeed, read } = await initialized()
  const keys = keysIn(dir)
  expect((await run('create-ca')).error).toContain('exists')
  expect((await run('issue --host a')).error).toContain('exists')
  expect((await run('issue --client ../x')).error).toContain('is invalid')
  expect((await run('renew --host nobody')).error).toContain('does not exist')
  appendFileSync(join(dir, 'hosts/a/node.pem'), keys['hosts/a/node.key'] ?? '')
  expect((await run('renew')).error).toContain('also contains a private key')
  rmSync(join(dir, 'hosts/a/node.pem'))
  for (const line of ['issue --host a', 'rotate-ca trust', 'rotate-ca reissue --force', 'rotate-ca finish --force']) {
    await succeed(line)
  }
  expect(keysIn(dir)).toMatchObject(keys)
  await succeed('renew --host a --new-key')
  const replaced = keysIn(dir)
  expect(replaced['admin/retired/1-a-node.key']).toBe(keys['hosts/a/node.key'])
  expect(replaced['hosts/a/node.key']).not.toBe(keys['hosts/a/node.key'])
  expect(read('hosts/a/node.pem')[0].checkPrivateKey(createPrivateKey(replaced['hosts/a/node.key'] ?? ''))).toBe(true)
})

test('a rotation enforces its order, resumes after an interruption and keeps other CAs', async () => {
  const { dir, run, succeed, read } = await initialized()
  appendFileSync(join(dir, 'hosts/a/ca.pem'), pem('authority.pem'))
  const nextStep = async (): Promise<unknown> => JSON.parse((await succeed('show --json')).out).nextStep
  const original = contentsOf(dir)
  const undo = (path: string): void => writeFileSync(join(dir, path), original[path] ?? '')
  const [old] = read('admin/ca.pem')
  expect((await run('rotate-ca reissue --force')).error).toContain('rotate-ca trust" first')

  await succeed('rotate-ca trust')
  const [ca] = read('admin/ca-new.pem')
  undo('hosts/a/ca.pem')
  expect(await nextStep()).toBe('trust')
  expect((await run('rotate-ca reissue --force')).error).toContain('rotate-ca trust" first')
  await succeed('rotate-ca trust')
  expect(read('hosts/a/ca.pem').map(({ subject }) => subject)).toEqual([old.subject, 'CN=authority', ca.subject])
  await succeed('issue --client early')
  expect(isIssuedBy(read('clients/early/client.pem')[0], old)).toBe(true)
  expect((await run('rotate-ca finish --force')).error).toContain('rotate-ca reissue" first')
  expect((await run('rotate-ca reissue -n 127.0.0.1:1')).error).toContain('name server 127.0.0.1:1 cannot be checked')

  await succeed('rotate-ca reissue --force')
  undo('hosts/a/node.pem')
  expect(await nextStep()).toBe('reissue')
  expect((await run('rotate-ca trust')).error).toContain('already issues certificates')
  expect(JSON.parse((await succeed('rotate-ca reissue --json')).out).files).toEqual([join(dir, 'hosts/a/node.pem')])

  await succeed('rotate-ca finish --force')
  expect(await nextStep()).toBeNull()
  expect(read('hosts/a/ca.pem').map(({ subject }) => subject)).toEqual([ca.subject, 'CN=authority'])
  expect(read('admin/ca.pem')).toHaveLength(1)
  await succeed('renew')
  for (const path of ['hosts/a/node.pem', 'clients/early/client.pem']) expect(isIssuedBy(read(path)[0], ca)).toBe(true)
})

test('an expired CA or one without its key issues nothing, but can be replaced', async () => {
  const { dir, run, succeed, read } = await initialized()
  expect((await succeed('show', 800)).out).toMatch(/node\.pem +expires soon/)
  expect((await succeed('renew', 3_640)).notes).toContain('no certificate outlives it')
  expect(read('hosts/a/node.pem')[0].validTo).toBe(read('admin/ca.pem')[0].validTo)
  expect((await run('renew', 3_651)).error).toContain('expired')
  rmSync(join(dir, 'admin/ca.key'))
  expect((await run('renew')).error).toContain('has no unencrypted key')
  await succeed('rotate-ca trust')
  expect((await run('renew')).error).toContain('has no unencrypted key')
  for (const line of ['rotate-ca reissue --force', 'rotate-ca finish --force', 'renew']) await succeed(line)
  expect(read('admin/ca.pem')).toHaveLength(1)
})

describe.skipIf(!hasOpenSsl3)('OpenSSL', () => {
  test('accepts the certificates strictly, each for its purpose', async () => {
    const { dir, succeed } = await initialized()
    await succeed('issue --client shop')
    const verify = (rest: string): string => openssl(dir, `verify -x509_strict -CAfile admin/ca.pem ${rest}`)
    for (const step of ['show', 'rotate-ca trust', 'rotate-ca reissue --force', 'rotate-ca finish --force']) {
      await succeed(step)
      verify('-purpose sslserver -verify_ip fd00::2 hosts/fd00::2/node.pem')
      verify('-purpose sslclient hosts/a/node.pem clients/shop/client.pem')
    }
    expect(() => verify('-purpose sslserver clients/shop/client.pem')).toThrow('purpose')
  })

  test('needs only the root to verify a certificate from an intermediate CA', async () => {
    const { dir, succeed } = commandsIn(temporaryDirectory())
    const create = 'req -x509 -newkey rsa:2048 -nodes -days 3650 -addext keyUsage=keyCertSign'
    openssl(dir, `${create} -subj /CN=root -keyout root.key -out root.pem`)
    openssl(dir, `${create} -subj /CN=intermediate -keyout ca.key -out ca.pem -CA root.pem -CAkey root.key`)
    appendFileSync(join(dir, 'ca.pem'), contentsOf(dir)['root.pem'] ?? '')
    for (const line of ['issue --host a', 'renew']) {
      await succeed(line)
      const verify = 'verify -x509_strict -CAfile root.pem -untrusted hosts/a/node.pem hosts/a/node.pem'
      expect(openssl(dir, verify)).toContain('node.pem: OK')
    }
  })

  test.each([
    'rsa:2048',
    'rsa:2048 -addext subjectKeyIdentifier=none -addext authorityKeyIdentifier=none',
    'ec -pkeyopt ec_paramgen_curve:P-384 -addext subjectKeyIdentifier=0102 -addext authorityKeyIdentifier=none',
    'ed25519',
  ])('can have created the CA, with %s', async (options) => {
    const { dir, succeed, read } = commandsIn(temporaryDirectory())
    openssl(dir, `req -x509 -newkey ${options} -nodes -days 3650 -subj /C=DE/O=a,b/CN=ca -keyout ca.key -out ca.pem`)
    const leaf = '-addext basicConstraints=CA:false -addext subjectAltName=IP:10.0.0.1 -config /dev/null'
    openssl(
      dir,
      `req -x509 -newkey rsa:2048 -nodes -subj /CN=n -keyout node.key -out node.pem -CA ca.pem -CAkey ca.key ${leaf}`,
    )
    expect((await succeed('renew')).notes).toContain('keyUsage, so strict verifiers reject it')
    await succeed('issue --host b')
    openssl(dir, 'verify -CAfile ca.pem node.pem hosts/b/node.pem')
    expect(read('node.pem')[0].subjectAltName).toBe('IP Address:10.0.0.1')
    for (const step of ['trust', 'reissue --force', 'finish --force']) await succeed(`rotate-ca ${step}`)
    openssl(dir, 'verify -x509_strict -CAfile ca.pem node.pem hosts/b/node.pem')
  })
})

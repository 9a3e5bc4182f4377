import { X509Certificate } from 'node:crypto'
import { existsSync, readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { register } from '../../src/cli/commands/init.ts'
import { loadBrokerConfiguration } from '../../src/process/broker-configuration.ts'
import { brokerSecurityWarnings } from '../../src/process/security-warnings.ts'
import { machine } from '../support/machine.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { runWith } from '../support/terminal.ts'

const init = (out: string, ...args: string[]) => runWith([register])(['init', '--out', out, ...args])

test('writes a secured configuration and a certificate for each host', async () => {
  const out = temporaryDirectory()
  const hosts = ['mq-0.example.com', '10.0.0.2', 'fd00::3']
  expect((await init(out, '--hosts', hosts.join(','), '--groups', '2', '--tls-names', 'lb')).error).toBeUndefined()
  const read = (path: string): string => readFileSync(join(out, path), 'utf8')
  const authority = new X509Certificate(read('admin/ca.pem'))
  for (const [index, host] of hosts.entries()) {
    const configFile = join(out, 'hosts', host, 'broker-b.properties')
    const { options, warnings } = await loadBrokerConfiguration({ configFile }, machine)
    expect([...warnings, ...brokerSecurityWarnings(options, true)]).toEqual([])
    expect(options).toMatchObject({
      nodeId: `n${index}`,
      advertised: { host, port: 10_921 },
      authorizationEnabled: true,
      initAuthenticationUser: { username: 'admin', password: read('admin/password').trim() },
    })
    const certificate = new X509Certificate(read(`hosts/${host}/node.pem`))
    expect(certificate.verify(authority.publicKey)).toBe(true)
    expect(index === 0 ? certificate.checkHost(host) : certificate.checkIP(host)).toBe(host)
    expect(certificate.checkHost('lb')).toBe('lb')
    expect(existsSync(join(out, 'hosts', host, 'ca.key'))).toBe(false)
    expect(statSync(configFile).mode & 0o777).toBe(0o600)
  }
})

test('never overwrites a configuration', async () => {
  const out = temporaryDirectory()
  await init(out, '--hosts', 'a,b,c', '--no-tls')
  const password = readFileSync(join(out, 'admin/password'))
  expect((await init(out, '--hosts', 'd,e,f', '--no-tls')).error).toContain('is not empty')
  expect(readFileSync(join(out, 'admin/password'))).toEqual(password)
})

test.each(['a,A,b', 'a,,b', 'a:10911,b,c', '../a,b,c', '0.0.0.0', 'localhost,b,c', 'a,b,c,d,e,f,g,h'])(
  'rejects --hosts %s',
  async (hosts) => {
    expect((await init(temporaryDirectory(), '--hosts', hosts)).error).toContain('is invalid')
  },
)

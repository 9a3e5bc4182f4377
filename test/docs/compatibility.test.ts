import { beforeAll, expect, test } from 'vitest'
import { buildProgram } from '../../src/cli/program.ts'
import { bindings } from '../../src/gateway/remoting/routes.ts'
import { unsupportedReason } from '../../src/gateway/remoting/unsupported-requests.ts'
import { RaftmqCode, RequestCode, ResponseCode } from '../../src/remoting/codes.ts'
import { withRemoting } from '../cluster/support/admin-calls.ts'
import { readPage } from './pages.ts'
import { expectReferencePage, table } from './reference-page.ts'
import { startCluster } from '../support/cluster.ts'

const sentToClients = new Set<number>([
  RequestCode.CHECK_TRANSACTION_STATE,
  RequestCode.NOTIFY_CONSUMER_IDS_CHANGED,
  RequestCode.RESET_CONSUMER_CLIENT_OFFSET,
  RequestCode.GET_CONSUMER_STATUS_FROM_CLIENT,
  RequestCode.PUSH_REPLY_MESSAGE_TO_CLIENT,
  RequestCode.NOTIFY_UNSUBSCRIBE_LITE,
])

let brokerCodes: readonly number[] = []
let namesrvCodes: readonly number[] = []

beforeAll(async () => {
  const cluster = await startCluster({ nodes: 1 })
  try {
    brokerCodes = await supportedCodes(cluster.nodes[0]?.address ?? '')
    namesrvCodes = await supportedCodes(cluster.namesrv)
  } finally {
    await cluster.close()
  }
})

/**
 * Sends an empty request for every code. Any outcome other than REQUEST_CODE_NOT_SUPPORTED means that it has a handler.
 */
function supportedCodes(address: string): Promise<number[]> {
  const codes = [...Object.values(RequestCode), ...Object.values(RaftmqCode)]
  return withRemoting(async (client) => {
    const responses = await Promise.all(
      codes.map((code) => client.invoke(address, { code }, 10_000).catch(() => undefined)),
    )
    return codes.filter((_, i) => responses[i]?.code !== ResponseCode.REQUEST_CODE_NOT_SUPPORTED)
  })
}

const isServed = (code: number): boolean =>
  sentToClients.has(code) || brokerCodes.includes(code) || namesrvCodes.includes(code)

/** Groups the requests under each key that `keysOf` gives them, in the order of their codes. */
function requestsBy(keysOf: (code: number) => string[]): [key: string, requests: string][] {
  const groups = new Map<string, string[]>()
  for (const [name, code] of Object.entries(RequestCode).toSorted(([, a], [, b]) => a - b)) {
    for (const key of keysOf(code)) groups.set(key, [...(groups.get(key) ?? []), `\`${name}\` (${code})`])
  }
  return Array.from(groups, ([key, requests]) => [key, requests.join(', ')])
}

test('the request codes page matches a running broker and name server', async () => {
  const unsupported = requestsBy((code) => (isServed(code) ? [] : [unsupportedReason(code) ?? 'not implemented']))
  await expectReferencePage('request-codes', [
    '# Request codes',
    '',
    'RaftMQ serves every request of RocketMQ 5.5 except those below, which return `REQUEST_CODE_NOT_SUPPORTED` with the reason.',
    'Codes from 700000 are RaftMQ extensions. See also [compatibility](../compatibility.md).',
    '',
    ...table(['Reason', 'Requests'], unsupported),
  ])
})

test('every request code with a routing policy has a handler', () => {
  expect(bindings.map(({ code }) => code).filter((code) => !brokerCodes.includes(code))).toEqual([])
})

test('every command listed as an mqadmin equivalent exists', async () => {
  const [equivalents = ''] = /^\| mqadmin \| raftmq \|.*?\n$/ms.exec(readPage('docs/compatibility.md')) ?? []
  const commands = [...equivalents.matchAll(/`([^`]+)`/g)].map(([, command = '']) => command)
  expect(commands.length).toBeGreaterThan(40)
  for (const line of new Set(commands)) {
    const [name = '', subcommand] = line.replace(/ -.*/, '').split(' ')
    const program = await buildProgram([name], '1')
    const command = program.commands.find((one) => one.name() === name)
    const found = subcommand === undefined ? command : command?.commands.find((one) => one.name() === subcommand)
    expect(found, line).toBeDefined()
  }
})

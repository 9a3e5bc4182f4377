import { chmodSync, mkdtempSync, readdirSync, rmSync, statSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { Producer } from '../../../../src/client/index.ts'
import { silentLog } from '../../../../src/lib/log.ts'
import { restrictDirectory } from '../../../../src/lib/private-files.ts'
import { startCluster } from '../../../support/cluster.ts'

// oxlint-disable-next-line vitest/expect-expect -- this declares no test
const posix = test.skipIf(process.platform === 'win32')
const modeOf = (path: string): string => (statSync(path).mode & 0o7777).toString(8)

function temporary(): string {
  const dir = mkdtempSync(join(tmpdir(), 'raftmq-modes-'))
  onTestFinished(() => rmSync(dir, { recursive: true }))
  return dir
}

posix(
  'startCluster creates nothing that other users can access, and restricts old data',
  { timeout: 60_000 },
  async () => {
    const root = temporary()
    const dir = join(root, 'data')
    const entries = (): string[] =>
      readdirSync(root, { recursive: true, encoding: 'utf8' }).map((name) => join(root, name))
    const exposed = (): string[] => entries().filter((path) => !/^[67]00$/.test(modeOf(path)))
    const cluster = await startCluster({ nodes: 1, dir })
    const producer = new Producer({ namesrv: cluster.namesrv, group: 'g' })
    await producer.start()
    await producer.send({ topic: 'orders', body: 'x' })
    await producer.close()
    await cluster.close()
    expect(entries().length).toBeGreaterThan(10)
    expect(exposed()).toEqual([])

    const store = join(entries().find((path) => path.endsWith('/identity')) ?? '', '..')
    chmodSync(store, 0o755)
    await (await startCluster({ nodes: 1, dir })).close()
    expect(exposed()).toEqual([])
  },
)

posix('a shared directory is left alone, with a warning', async () => {
  const dir = temporary()
  chmodSync(dir, 0o1777)
  const warnings: string[] = []
  await restrictDirectory(dir, { ...silentLog, warn: (_fields, text) => void warnings.push(text) })
  expect([modeOf(dir), warnings.length]).toEqual(['1777', 1])
})

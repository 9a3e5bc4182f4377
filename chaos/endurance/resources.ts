/** Makes the bounded tables of an endurance run fill early, and measures what its processes hold. */
import { existsSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { POOL_CAPACITY } from '../../src/broker/foundation/audit/table.ts'
import { Usage as Budgets } from '../../src/client/admin/access/usage.ts'
import { present } from '../../src/lib/assert.ts'
import type { NodeProcess } from '../../src/local-cluster/node-process.ts'
import { RaftmqCode } from '../../src/remoting/codes.ts'
import { openLevelDatabase } from '../../src/store/metadata/level-database.ts'
import { repeat, until } from '../consumer-round.ts'
import type { MemoryReport } from './probe.ts'
import type { Site, Sites } from './sites.ts'
import type { Usage } from './usage.ts'
import { copyTree } from '../../testkit/copy-tree.ts'
import { probeFileOf } from './node-settings.ts'

const AUDIT_WRITERS = 20
const PARTS = ['commitlog', 'derived', 'tables', 'timers'] as const

const storeOf = ({ plan }: NodeProcess): string => join(plan.dir, 'store')

/**
 * Its capacity is part of the log format, so it cannot be shrunk. Deleting no rows adds an entry and changes nothing
 * else.
 */
export async function fillAuditLog({ connection }: Site): Promise<void> {
  const request = { code: RaftmqCode.DELETE_ROWS, body: Buffer.from(JSON.stringify({ budget: 'offsets', keys: [] })) }
  const writers = (await connection.brokersOf({})).flatMap((group) =>
    Array.from({ length: AUDIT_WRITERS }, async () => {
      for (let count = 0; count < POOL_CAPACITY.administrators / AUDIT_WRITERS; count++) {
        await repeat('the audit log is filled', () => connection.leader(group, request))
      }
    }),
  )
  await Promise.all(writers)
}

/** Call it between rounds, when the cluster is healthy and has no topics of applications. */
export async function sampleResources(usage: Usage, { primary, standby, tierDir }: Sites): Promise<void> {
  const first = present(primary.nodes[0], 'a node')
  const { heapUsed, external, code } = await collectGarbage(first)
  usage.add('the first node', 'MB of heap after a collection', heapUsed / 1e6)
  usage.add('the first node', 'MB of heap without compiled code', (heapUsed - code) / 1e6)
  usage.add('the first node', 'MB of buffers after a collection', external / 1e6)
  usage.addProcesses('the first node', [first.pid])
  usage.addProcesses(
    'the other nodes',
    primary.nodes.slice(1).map(({ pid }) => pid),
    'MB of memory between restarts',
  )
  usage.addProcesses('the name server', [primary.groups[0].processes[0]?.pid])
  usage.addProcesses('the clients', [process.pid])

  const store = storeOf(first)
  usage.addDirectories('the largest data directory', 'MB of disk', [...primary.nodes, ...standby.nodes].map(storeOf))
  usage.addDirectories('the first node', 'MB of disk', [store])
  for (const part of PARTS) usage.addDirectories(`the first node's ${part}/`, 'MB', [join(store, part)])
  usage.addDirectories('tiered storage', 'MB of objects', [tierDir])

  const tables = await rowsByTable(first)
  if (tables !== undefined) usage.addRows("rows in the first node's tables between rounds", tables)
  const rows = new Map<string, number>()
  for (const budget of await sampleBudgets(usage, primary)) {
    rows.set(budget.name, (rows.get(budget.name) ?? 0) + budget.rows)
  }
  if (rows.size > 0) usage.addRows("rows in the leaders' budgets between rounds", rows)
}

/** Records how full the budgets of the leaders are. Returns none during an election. */
export async function sampleBudgets(usage: Usage, { connection }: Site): ReturnType<Budgets['budgets']> {
  const budgets = await new Budgets(connection).budgets(0).catch(() => [])
  for (const { name, bytes, maxBytes } of budgets) if (maxBytes > 0) usage.addFill(name, bytes / maxBytes)
  return budgets
}

async function collectGarbage(node: NodeProcess): Promise<MemoryReport> {
  const path = probeFileOf(node.plan)
  rmSync(path, { force: true })
  node.signal('SIGUSR2')
  await until(`${node.id} has reported its memory`, () => Promise.resolve(existsSync(path)))
  const memory: MemoryReport = JSON.parse(readFileSync(path, 'utf8'))
  return memory
}

/**
 * Reads a copy of the last snapshot, which also has the tables without a budget. Undefined if the node changed it
 * during the copy.
 */
async function rowsByTable(node: NodeProcess): Promise<Map<string, number> | undefined> {
  const source = join(storeOf(node), 'tables')
  const copy = join(node.plan.dir, 'tables-copy')
  const rows = new Map<string, number>()
  try {
    for (const name of readdirSync(source)) copyTree(join(source, name), join(copy, name))
    const database = await openLevelDatabase(copy)
    try {
      for await (const [key] of database.rows('A', '~')) {
        const [table = '', row] = key.split('/')
        if (row !== undefined) rows.set(table, (rows.get(table) ?? 0) + 1)
      }
    } finally {
      await database.close()
    }
    return rows
  } catch {
    return undefined
  } finally {
    rmSync(copy, { recursive: true, force: true })
  }
}

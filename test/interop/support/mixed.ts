import { rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { stop } from '../../../testkit/java/jvm.ts'
import { temporaryDirectory } from '../../../testkit/paths.ts'
import { freePorts } from '../../../testkit/ports.ts'
import { spawnRaftmq } from '../../../testkit/raftmq-up.ts'
import { startStock } from './stock.ts'
import type { Target } from './target.ts'

/** Starts RaftMQ's name server with a stock broker. */
export async function startMixed(): Promise<Target> {
  const directory = temporaryDirectory('namesrv')
  const port = await freePorts(1)
  const file = join(directory, 'namesrv.properties')
  const paths = [
    `kvConfigPath=${join(directory, 'kv.json')}`,
    `configStorePath=${join(directory, 'namesrv.properties')}`,
  ]
  writeFileSync(file, [`listenPort=${port}`, 'bindAddress=127.0.0.1', ...paths, ''].join('\n'))
  const { child, stderr } = spawnRaftmq(['namesrv', '-c', file])
  const close = async (): Promise<void> => {
    await stop(child)
    rmSync(directory, { recursive: true, force: true })
  }
  try {
    const stock = await startStock({ namesrv: `127.0.0.1:${port}` })
    return {
      ...stock,
      output: () => `${stderr()}\n${stock.output()}`,
      async close() {
        await stock.close()
        await close()
      },
    }
  } catch (error) {
    await close()
    throw new Error(`${String(error)}\n${stderr()}`, { cause: error })
  }
}

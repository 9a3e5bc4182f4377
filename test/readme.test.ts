import { spawnSync } from 'node:child_process'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { beforeAll, expect, test } from 'vitest'

const root = fileURLToPath(new URL('../', import.meta.url))

const samples = ['README.md', 'docs/client/guide.md'].flatMap((page) => {
  const text = readFileSync(join(root, page), 'utf8')
  return [...text.matchAll(/^```ts\n(.*?)^```$/gms)].map(([, sample = '']) => sample)
})

const wrong = "import { startCluster } from 'raftmq'\nconst c = await startCluster()\nc.kill(c.leader())\n"

const vague = `
    import type { StartClusterOptions } from 'raftmq'
    import type * as client from 'raftmq/client'
    interface All {
      producer: client.ProducerOptions
      batch: client.BatchOptions
      message: client.OutgoingMessage
      send: client.SendOptions
      request: client.RequestOptions
      push: client.PushConsumerOptions
      pop: client.PopConsumerOptions
      pull: client.PullConsumerOptions
      poll: client.PollOptions
      run: client.RunOptions
      resend: client.ResendOptions
      topic: client.CreateTopicOptions
      cluster: StartClusterOptions
    }
    type Vague<Given> = { [Key in keyof Given]: {} extends Pick<Given, Key> ? Given[Key] | undefined : Given[Key] }
    declare const vague: { [Name in keyof All]: Vague<All[Name]> }
    export const all: All = vague`

/** What the compiler says, one by one, in a project of its own that takes the package from its sources; it takes seconds. */
let complaints: readonly string[] = []

beforeAll(() => {
  const dir = mkdtempSync(join(tmpdir(), 'raftmq-test-'))
  const config = {
    extends: join(root, 'tsconfig.json'),
    compilerOptions: {
      typeRoots: [join(root, 'node_modules/@types')],
      noUnusedLocals: false,
      paths: {
        raftmq: [join(root, 'src/index.ts')],
        'raftmq/client': [join(root, 'src/client/index.ts')],
        'raftmq/raft': [join(root, 'src/raft/index.ts')],
        pino: [join(root, 'node_modules/pino/pino.d.ts')],
      },
    },
    include: ['*.mts'],
  }
  writeFileSync(join(dir, 'tsconfig.json'), JSON.stringify(config))
  for (const [n, sample] of samples.entries()) writeFileSync(join(dir, `sample-${n + 1}.mts`), sample)
  writeFileSync(join(dir, 'wrong.mts'), wrong)
  writeFileSync(join(dir, 'vague.mts'), vague)
  const tsc = join(root, 'node_modules/typescript/bin/tsc')
  const { stdout, stderr } = spawnSync(process.execPath, [tsc, '-p', dir], { encoding: 'utf8' })
  complaints = (stdout + stderr).trim().split(/\n(?! )/)
  rmSync(dir, { recursive: true })
}, 60_000)

test('the samples of the README and of docs/client/guide.md compile under strict TypeScript, and one that is wrong would not', () => {
  expect(samples.length).toBeGreaterThan(1)
  expect(complaints.filter((one) => !/(?:wrong|vague)\.mts/.test(one))).toEqual([])
  expect(complaints).toContainEqual(expect.stringContaining('wrong.mts(3,8): error TS2345'))
})

test('what may be left out may be undefined, as what the environment lacks is, also for a compiler that tells one from the other', () => {
  expect(complaints.filter((one) => one.includes('vague.mts'))).toEqual([])
})

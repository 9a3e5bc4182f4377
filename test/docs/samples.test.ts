/** Compiles the TypeScript samples of the documentation in a project that is set up as in "Getting started". */
import { spawnSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { present } from '../../src/lib/assert.ts'
import { codeBlocks, commandsOf, readPage, root } from './pages.ts'
import { copyTree } from '../../testkit/copy-tree.ts'
import { buildPackage } from '../support/package-processes.ts'

const inRepository = (path: string): string => fileURLToPath(new URL(path, root))

let project = ''

function tsc(...args: string[]): string {
  const compiler = inRepository('node_modules/typescript/bin/tsc')
  const { stdout, stderr } = spawnSync(process.execPath, [compiler, ...args], { cwd: project, encoding: 'utf8' })
  return stdout + stderr
}

function write(sources: readonly string[]): void {
  const directory = join(project, 'src')
  rmSync(directory, { recursive: true, force: true })
  mkdirSync(directory)
  for (const [i, source] of sources.entries()) writeFileSync(join(directory, `sample-${i}.ts`), source)
}

/** Returns the compiler's diagnostics for `sources`. */
function compile(sources: readonly string[], ...flags: string[]): string {
  write(sources)
  return tsc('--noEmit', ...flags)
}

beforeAll(() => {
  project = mkdtempSync(join(tmpdir(), 'raftmq-test-'))
  writeFileSync(join(project, 'package.json'), '{"type":"module"}')
  buildPackage()
  const installed = join(project, 'node_modules/raftmq')
  copyTree(inRepository('dist/types'), join(installed, 'dist/types'))
  writeFileSync(join(installed, 'package.json'), readPage('package.json'))
  for (const name of ['client', 'nestjs']) {
    const directory = join(project, 'node_modules/@raftmq', name)
    mkdirSync(directory, { recursive: true })
    writeFileSync(join(directory, 'package.json'), '{"type":"module","types":"index.d.ts"}')
    writeFileSync(join(directory, 'index.d.ts'), `export * from '../../raftmq/dist/types/${name}/index.js'`)
  }
  symlinkSync(inRepository('node_modules'), join(installed, 'node_modules'), 'junction')
  for (const name of ['@nestjs', '@types', 'pino', 'rxjs', 'zod']) {
    symlinkSync(inRepository(`node_modules/${name}`), join(project, 'node_modules', name), 'junction')
  }
  const init = commandsOf('getting-started.md', 'Node.js client').find((line) => line.startsWith('npx tsc --init'))
  tsc(...present(init, 'the command that writes tsconfig.json').split(' ').slice(2))
})

afterAll(() => rmSync(project, { recursive: true }))

test('the first program compiles with an unmodified tsconfig.json', () => {
  const samples = codeBlocks('docs/getting-started.md', 'ts')
  expect(samples).toHaveLength(1)
  expect(compile(samples)).toBe('')
})

test('the samples in the guides compile', () => {
  const guides = ['docs/client/guide.md', 'docs/client/script-filters.md', 'docs/operations/security.md']
  const samples = [...guides, 'src/client/README.md'].flatMap((page) => codeBlocks(page, 'ts'))
  expect(samples.length).toBeGreaterThan(5)
  expect(compile(samples)).toBe('')
})

test('the NestJS samples compile', () => {
  const samples = ['docs/client/nestjs.md', 'src/nestjs/README.md'].flatMap((page) => codeBlocks(page, 'ts'))
  expect(compile(samples, '--experimentalDecorators', '--emitDecoratorMetadata')).toBe('')
})

test('a sample with a type error does not compile', () => {
  const sample = "import { startCluster } from 'raftmq'\nconst c = await startCluster()\nc.kill(c.leader())\n"
  expect(compile([sample])).toContain('sample-0.ts(3,8): error TS2345')
})

test('optional options accept undefined under exactOptionalPropertyTypes', () => {
  const sample = `
    import type { StartClusterOptions } from 'raftmq'
    import type * as client from '@raftmq/client'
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
    type WithUndefined<T> = { [Key in keyof T]: {} extends Pick<T, Key> ? T[Key] | undefined : T[Key] }
    declare const options: { [Name in keyof All]: WithUndefined<All[Name]> }
    export const all: All = options`
  expect(compile([sample], '--exactOptionalPropertyTypes')).toBe('')
})

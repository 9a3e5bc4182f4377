import { availableParallelism } from 'node:os'
import { defineConfig } from 'vitest/config'
import { BaseSequencer, type TestSpecification } from 'vitest/node'

/** The simulator, and whole clusters: any of them that began last would keep one processor while the others are idle. */
const LONG = ['/test/sim/', '/crash', '/test/cluster/', '/test/cli/']

function rank({ moduleId }: TestSpecification): number {
  const place = LONG.findIndex((part) => moduleId.includes(part))
  return place < 0 ? LONG.length : place
}

class LongFirst extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    return (await super.sort(files)).sort((a, b) => rank(a) - rank(b))
  }
}

export default defineConfig({
  // The examples import the package; its sources are meant.
  resolve: { alias: { 'raftmq/client': new URL('src/client/index.ts', import.meta.url).pathname } },
  test: {
    include: ['test/**/*.test.ts'],
    exclude: ['test/interop/**', 'node_modules/**'],
    pool: 'forks',
    // Files share a process, one after the other: loading the sources anew for each took half of the time.
    isolate: false,
    setupFiles: ['test/at-rest.setup.ts'],
    sequence: { sequencer: LongFirst },
    // On two processors Vitest would run one file after the other, and those wait much.
    maxWorkers: Math.max(2, availableParallelism() - 1),
    testTimeout: 30_000,
    hookTimeout: 30_000,
    coverage: {
      provider: 'v8',
      include: ['src/**/*.ts'],
      reporter: ['text-summary', 'html', 'lcovonly'],
      // Code that runs only in child processes, as in most CLI tests, is not counted.
      thresholds: { lines: 80, statements: 80, functions: 80, branches: 70 },
    },
  },
})

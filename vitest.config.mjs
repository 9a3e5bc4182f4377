import { availableParallelism } from 'node:os'
import { fileURLToPath } from 'node:url'
import { defineConfig } from 'vitest/config'
import { projectOf, testFiles } from './scripts/suites.mjs'

/** It starts and stops V8's coverage itself, which would end the measurement for the test files after it. */
const withoutCoverage = process.argv.includes('--coverage') ? ['**/unused-extensions.test.ts'] : []

const files = testFiles()
const project = (name, test) => ({
  extends: true,
  test: { name, include: files.filter((path) => projectOf(path) === name), exclude: withoutCoverage, ...test },
})
/** Their tests start clusters or child processes, run simulations, or need seconds of CPU time. */
const integration = [...new Set(files.map(projectOf))].filter(
  (name) => !['unit', 'timing', 'first-steps'].includes(name),
)

export default defineConfig({
  // The examples import the packages by name; resolve them to the sources.
  resolve: {
    alias: {
      '@raftmq/client': fileURLToPath(new URL('src/client/index.ts', import.meta.url)),
      '@raftmq/nestjs': fileURLToPath(new URL('src/nestjs/index.ts', import.meta.url)),
    },
  },
  test: {
    projects: [
      project('unit', { setupFiles: ['test/idle-clock.setup.ts'] }),
      ...integration.map((name) =>
        project(name, {
          setupFiles: ['test/stall-free-clock.setup.ts'],
          // The longest of these needs two minutes on an idle machine.
          testTimeout: 600_000,
          // These tests spend a third of their time waiting for elections, delays and retries.
          maxWorkers: Math.min(8, availableParallelism() + 1),
          sequence: { groupOrder: 1 },
        }),
      ),
      // Tests that judge real durations keep the production settings and the real clock, and run one at a time.
      project('timing', { maxWorkers: 1, sequence: { groupOrder: 2 } }),
      // The README's commands in a fresh copy of the repository.
      project('first-steps', { maxWorkers: 1, sequence: { groupOrder: 3 } }),
    ],
    pool: 'forks',
    // Test files share a process: reloading the sources for each file doubles the run time.
    isolate: false,
    setupFiles: ['test/idle-check.setup.ts', 'test/property-seed.setup.ts', 'test/times.setup.mjs'],
    silent: 'passed-only',
    execArgv: ['--disable-warning=RaftmqWarning'],
    // Vitest would use a single worker on two cores, but many tests mostly wait.
    maxWorkers: Math.max(2, availableParallelism() - 1),
    // Timeouts only catch hangs. On a busy machine, a test takes three times as long as on an idle one.
    testTimeout: 300_000,
    hookTimeout: 300_000,
    expect: { poll: { timeout: 25_000 } },
    coverage: {
      provider: 'v8',
      include: ['src/**/*.ts'],
      reporter: ['text-summary', 'html', 'lcovonly'],
      // Code that runs only in child processes, as in most CLI tests, is not counted.
      thresholds: { lines: 80, statements: 80, functions: 80, branches: 70 },
    },
  },
})

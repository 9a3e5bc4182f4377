import { availableParallelism } from 'node:os'
import { fileURLToPath } from 'node:url'
import { defineConfig, type UserWorkspaceConfig } from 'vitest/config'

/** Tests that start clusters or child processes, or run simulations and crash campaigns: `npm run test:integration`. */
const integration = [
  'test/{bench,chaos,cli,cluster,docs,examples,formats,nestjs,object-store,packages,sim,tools}/**/*.test.ts',
  'test/**/*crash*.test.ts',
  'test/gateway/{amqp,contract,grpc,mqtt}/**/*.test.ts',
  'test/scripts.test.ts',
  // Randomized, exhaustive or large: each of these files needs seconds of CPU time.
  'test/broker/messaging/failover/*.test.ts',
  'test/broker/extensions/tier/objects.test.ts',
  'test/broker/foundation/auth/two-tenants.test.ts',
  'test/store/**/{corruption,corrupt-tail,many-queues,batch-records,level-database,timer-index,logical-queues}.test.ts',
  'test/gateway/remoting/bindings/forged-requests.test.ts',
  // These wait for real timeouts, or start servers or the compiler.
  'test/client/**/{batch-handling,client-core,congestion,failure-reporter,moved-offset,transaction-types,two-groups}.test.ts',
  'test/broker/management/metrics/metrics.test.ts',
  'test/namesrv/access.test.ts',
  'test/server/cluster-access.test.ts',
]
/** Tests that judge real durations. They keep the production settings and the real clock, and run one at a time. */
const timing = 'test/**/*.timing.test.ts'
/** The README's commands in a fresh copy of the repository. */
const firstSteps = 'test/first-steps.test.ts'
const separate = ['test/interop/**', timing, firstSteps]
/** It starts and stops V8's coverage itself, which would end the measurement for the test files after it. */
const withoutCoverage = process.argv.includes('--coverage') ? ['**/unused-extensions.test.ts'] : []

const project = (name: string, test: NonNullable<UserWorkspaceConfig['test']>) => ({
  extends: true as const,
  test: { name, ...test },
})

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
      project('unit', {
        include: ['test/**/*.test.ts'],
        exclude: [...integration, ...separate],
        setupFiles: ['test/idle-clock.setup.ts'],
      }),
      project('integration', {
        include: integration,
        exclude: [...separate, ...withoutCoverage],
        setupFiles: ['test/stall-free-clock.setup.ts'],
        // The longest of these needs two minutes beside the other steps of `.ci/run`.
        testTimeout: 600_000,
        // These tests spend a third of their time waiting for elections, delays and retries.
        maxWorkers: Math.min(8, availableParallelism() + 1),
        sequence: { groupOrder: 1 },
      }),
      project('timing', { include: [timing], maxWorkers: 1, sequence: { groupOrder: 2 } }),
      project('first-steps', { include: [firstSteps], maxWorkers: 1, sequence: { groupOrder: 3 } }),
    ],
    pool: 'forks',
    // Test files share a process: reloading the sources for each file doubles the run time.
    isolate: false,
    setupFiles: ['test/idle-check.setup.ts', 'test/property-seed.setup.ts'],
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

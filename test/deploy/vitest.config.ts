import { defineConfig } from 'vitest/config'

/** Used by `npm test -- deploy`, which starts the engines. */
export default defineConfig({
  test: {
    include: ['test/deploy/*.deploy.ts'],
    pool: 'forks',
    fileParallelism: false,
    execArgv: ['--disable-warning=RaftmqWarning'],
    // Timeouts only catch hangs.
    testTimeout: 1_800_000,
    hookTimeout: 1_800_000,
  },
})

import { defineConfig } from 'vitest/config'

/** Used by `npm run test:deploy`, which installs the tools and provides the namespaces. */
export default defineConfig({
  test: {
    include: ['test/deploy/*.deploy.ts'],
    pool: 'forks',
    fileParallelism: false,
    execArgv: ['--disable-warning=RaftmqWarning'],
    // Timeouts only catch hangs.
    testTimeout: 600_000,
    hookTimeout: 600_000,
  },
})

import { defineConfig } from 'vitest/config'

/** Used by `npm test -- fixtures`. */
export default defineConfig({
  test: {
    include: ['test/formats/generate.ts'],
    pool: 'forks',
    execArgv: ['--disable-warning=RaftmqWarning'],
    testTimeout: 300_000,
  },
})

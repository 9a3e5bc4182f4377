import { defineConfig } from '@playwright/test'

export default defineConfig({
  testDir: 'test',
  outputDir: '../node_modules/.cache/raftmq/playwright',
  workers: 1,
  // Timeouts only catch hangs.
  timeout: 240_000,
  expect: { timeout: 60_000 },
  build: { external: ['**/dist/**'] },
  use: {
    viewport: { width: 1_440, height: 900 },
    locale: 'en-US',
    actionTimeout: 60_000,
    contextOptions: { reducedMotion: 'reduce' },
    screenshot: 'only-on-failure',
    launchOptions: { executablePath: process.env['CHROMIUM_PATH'] ?? '', args: ['--disable-gpu', '--disable-quic'] },
  },
  projects: [
    { name: 'tests', testMatch: '*.spec.ts', grepInvert: /@matrix/ },
    { name: 'verdicts', testMatch: 'verdicts.spec.ts' },
    { name: 'page-load', testMatch: 'page-load.task.ts', timeout: 900_000 },
    { name: 'screenshots', testMatch: 'screenshots.task.ts', timeout: 900_000 },
  ],
})

import { defineConfig } from 'vite'

/** `npx vite console` serves the sources with live reload and forwards the API to a running console. */
const target = process.env['RAFTMQ_CONSOLE_URL'] ?? 'http://127.0.0.1:8090'

export default defineConfig({
  logLevel: process.argv.includes('build') ? 'warn' : 'info',
  build: {
    outDir: '../dist/console',
    emptyOutDir: true,
    // The content security policy allows no data: fonts.
    assetsInlineLimit: 0,
    chunkSizeWarningLimit: 1_100,
    reportCompressedSize: false,
    // The libraries' "use client" directives matter only to server rendering.
    rolldownOptions: { checks: { moduleLevelDirective: false, pluginTimings: false } },
    license: { fileName: 'licenses.txt' },
  },
  server: { proxy: { '/api': { target, changeOrigin: true, headers: { origin: target } } } },
})

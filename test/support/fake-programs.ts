/** Shell scripts that stand in for command-line tools. */
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { delimiter, join } from 'node:path'
import { onTestFinished } from 'vitest'
import { temporaryDirectory } from './temporary-directory.ts'

/**
 * Puts the `scripts` first on the PATH until the test ends. They find `files` in `$DIR`. Returns their calls so far,
 * each as a line of words.
 */
export function fakePrograms(
  scripts: Readonly<Record<string, string>>,
  files: Readonly<Record<string, unknown>> = {},
): { readonly dir: string; readonly calls: () => string[] } {
  const dir = temporaryDirectory()
  const log = join(dir, 'calls')
  for (const [name, value] of Object.entries(files)) writeFileSync(join(dir, name), JSON.stringify(value))
  for (const [name, script] of Object.entries(scripts)) {
    const text = `#!/bin/sh\nDIR='${dir}'\necho "${name} $*" >> "$DIR/calls"\n${script}\n`
    writeFileSync(join(dir, name), text, { mode: 0o700 })
  }
  const path = process.env['PATH']
  process.env['PATH'] = `${dir}${delimiter}${path}`
  onTestFinished(() => {
    process.env['PATH'] = path
  })
  return { dir, calls: () => (existsSync(log) ? readFileSync(log, 'utf8').trimEnd().split('\n') : []) }
}

/** A broker's pod in the release `raftmq`, as `kubectl get` prints it. */
export function brokerPod(name: string, podIP: string, status: object = {}): object {
  const env = [
    { name: 'ADMIN_PASSWORD', valueFrom: { secretKeyRef: { name: 'raftmq-auth', key: 'admin-password' } } },
    { name: 'RAFTMQ_BROKER_BROKER_NAME', value: 'broker-a' },
  ]
  const volumes = [
    { name: 'auth', secret: { secretName: 'raftmq-auth' } },
    { name: 'tls', secret: { secretName: 'raftmq-tls' } },
  ]
  return {
    metadata: { name, namespace: 'mq' },
    spec: { containers: [{ name: 'broker', image: 'raftmq:1', env }], volumes },
    status: { podIP, containerStatuses: [{ name: 'broker', restartCount: 0, state: { running: {} }, ...status }] },
  }
}

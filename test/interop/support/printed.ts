import assert from 'node:assert/strict'
import { type JavaOptions, runJava } from '../../../testkit/java/jvm.ts'

/** Runs a Java program that must succeed. Returns a function that lists what it printed after a label. */
export async function runAndRead(options: JavaOptions): Promise<(label: string) => string[]> {
  const { code, stdout, stderr } = await runJava(options, 240_000)
  assert.equal(code, 0, stdout.slice(-2_000) + stderr.slice(-4_000))
  return (label) =>
    stdout.split(/\r?\n/).flatMap((line) => (line.startsWith(`${label} `) ? [line.slice(label.length + 1)] : []))
}

/**
 * Passwords from a prompt, standard input or a file: command-line arguments are visible to every user of the machine.
 */
import { createReadStream } from 'node:fs'
import { createInterface } from 'node:readline'
import { text } from 'node:stream/consumers'

export interface SecretIo {
  readonly input: NodeJS.ReadableStream
  readonly stderr: NodeJS.WritableStream
}

export const isTerminal = ({ input }: SecretIo): boolean => 'isTTY' in input && input.isTTY === true

/** A file, or standard input for `-`, without a byte order mark and the final line break. Throws if that is empty. */
export async function readSecret(path: string, io: SecretIo): Promise<string> {
  const secret = (await text(path === '-' ? io.input : createReadStream(path))).replace(/\r?\n$/, '')
  if (/^\uFFFD\uFFFD.\0/.test(secret)) throw new Error(`${path} is in UTF-16: save it as UTF-8`)
  if (secret.trim() === '') throw new Error(`no password in ${path === '-' ? 'standard input' : path}`)
  return secret
}

/** Prompts for each secret in turn without echo. Throws if the input is empty or the prompt is cancelled. */
export async function promptSecrets(prompts: readonly string[], { input, stderr }: SecretIo): Promise<string[]> {
  // In terminal mode readline does the echoing, and it has no output to echo to.
  using terminal = createInterface({ input, terminal: true, historySize: 0 })
  const lines = terminal[Symbol.asyncIterator]()
  const secrets: string[] = []
  for (const prompt of prompts) {
    stderr.write(prompt)
    const line = await lines.next()
    stderr.write('\n')
    if (line.done === true || line.value.trim() === '') throw new Error('no password was entered')
    secrets.push(line.value)
  }
  return secrets
}

/** Sets RAFTMQ_SECRET_KEY, if it is missing, from RAFTMQ_SECRET_KEY_FILE or from a prompt. */
export async function completeCredentials(
  environment: Record<string, string | undefined>,
  io: SecretIo,
): Promise<void> {
  const {
    RAFTMQ_ACCESS_KEY: user = '',
    RAFTMQ_SECRET_KEY: secret = '',
    RAFTMQ_SECRET_KEY_FILE: file = '',
  } = environment
  if (secret !== '') return
  if (file !== '') environment['RAFTMQ_SECRET_KEY'] = await readSecret(file, io)
  else if (user === '') return
  else if (isTerminal(io)) [environment['RAFTMQ_SECRET_KEY']] = await promptSecrets([`Password for ${user}: `], io)
  else throw new Error('RAFTMQ_ACCESS_KEY is set without a password: set RAFTMQ_SECRET_KEY or RAFTMQ_SECRET_KEY_FILE')
}

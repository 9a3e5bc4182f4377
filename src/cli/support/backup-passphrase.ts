/** The passphrase of a backup. It is never an argument, which every user of the machine could see. */
import { Option } from 'commander'
import { readSecret, type SecretIo } from './secret-input.ts'

export interface PassphraseFlags {
  readonly passphraseFile?: string
}

export const passphraseOption = (purpose: string): Option =>
  new Option('--passphrase-file <file>', `${purpose}, or "-" for standard input (default: $RAFTMQ_BACKUP_PASSPHRASE)`)

/** Undefined if none is given. Throws if it is empty, so that a missing secret does not turn encryption off. */
export async function passphraseOf({ passphraseFile }: PassphraseFlags, io: SecretIo): Promise<string | undefined> {
  if (passphraseFile !== undefined) return readSecret(passphraseFile, io)
  const passphrase = process.env['RAFTMQ_BACKUP_PASSPHRASE']
  if (passphrase?.trim() === '') {
    throw new Error('RAFTMQ_BACKUP_PASSPHRASE is empty: set it to a passphrase or unset it')
  }
  return passphrase
}

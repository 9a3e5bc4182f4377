/** Runs a harness with I/O threads, whatever the machine's cores. */
import { Option } from 'commander'
import { integer } from '../src/lib/value-types.ts'
import { argument } from './command-line.ts'

/** It overrides the files of a node. */
export const ioThreadsEnvironment = (count: number): Record<string, string> => ({ RAFTMQ_BROKER_IOTHREADS: `${count}` })

export const ioThreadsOption = (): Option =>
  new Option('--io-threads <n>', 'I/O threads of every node process').argParser(argument(integer(0, 64)))

/** Applies to the node processes that are started from now on, also by other processes. */
export function useIoThreads(count: number | undefined): void {
  if (count !== undefined) Object.assign(process.env, ioThreadsEnvironment(count))
}

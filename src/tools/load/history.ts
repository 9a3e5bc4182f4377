/**
 * The event history of a run, written and read as streaming NDJSON so that memory use does not grow with the duration.
 */
import { closeSync, fdatasyncSync, openSync, rmSync, writeSync } from 'node:fs'
import { open } from 'node:fs/promises'
import { toError } from '../../lib/errors.ts'
import type { HistoryEvent } from '../history/events.ts'

export interface HistoryWriter {
  append(event: HistoryEvent): void
  /** Writes buffered events to the file. */
  flush(): void
  close(): void
}

/** A history that can be read again until it is closed. */
export interface History extends HistoryWriter {
  read(): AsyncIterable<HistoryEvent> | Iterable<HistoryEvent>
}

const BUFFER_LENGTH = 64 * 1024
const SENDS: ReadonlySet<HistoryEvent['type']> = new Set(['sent', 'acknowledged', 'failed', 'indeterminate'])

/** Appends to the file at `path`, which must not exist yet. */
export function historyWriter(path: string): HistoryWriter {
  const file = openSync(path, 'wx')
  let buffer = ''
  const flush = (): void => {
    if (buffer !== '') writeSync(file, buffer)
    buffer = ''
  }
  return {
    append(event) {
      buffer += `${JSON.stringify(event)}\n`
      if (buffer.length >= BUFFER_LENGTH) flush()
    },
    flush,
    close() {
      flush()
      fdatasyncSync(file)
      closeSync(file)
    },
  }
}

export function historyFile(path: string): History {
  const file = historyWriter(path)
  return {
    ...file,
    read() {
      file.flush()
      return readHistory(path)
    },
  }
}

/**
 * Keeps only the sends and their outcomes, in a file that it replaces and, on `close`, deletes. Only `read` reports a
 * failed write, so that a full disk does not end the process.
 */
export function temporaryHistory(path: string): History {
  rmSync(path, { force: true })
  const file = historyFile(path)
  let failure: Error | undefined
  const attempt = (write: () => void): void => {
    try {
      write()
    } catch (error) {
      failure ??= toError(error)
    }
  }
  return {
    append(event) {
      if (failure === undefined && SENDS.has(event.type)) attempt(() => file.append(event))
    },
    flush() {},
    read() {
      if (failure !== undefined) throw failure
      return file.read()
    },
    close() {
      attempt(() => file.close())
      attempt(() => rmSync(path, { force: true }))
    },
  }
}

/** Yields the events in order, skipping a final line that was truncated by a crash. */
export async function* readHistory(path: string): AsyncGenerator<HistoryEvent> {
  await using file = await open(path)
  let previousLine: string | undefined
  for await (const line of file.readLines()) {
    if (previousLine !== undefined) yield parseEvent(previousLine)
    previousLine = line
  }
  if (previousLine !== undefined && previousLine.endsWith('}')) yield parseEvent(previousLine)
}

function parseEvent(line: string): HistoryEvent {
  // Lines were written by `append` from values of this type.
  const event: HistoryEvent = JSON.parse(line)
  return event
}

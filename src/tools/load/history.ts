/**
 * The event history of a run, written and read as streaming NDJSON so that memory use does not grow with the duration.
 */
import { closeSync, fdatasyncSync, openSync, writeSync } from 'node:fs'
import { open } from 'node:fs/promises'
import type { HistoryEvent } from '../history/events.ts'

export interface HistoryWriter {
  append(event: HistoryEvent): void
  /** Writes buffered events to the file. */
  flush(): void
  close(): void
}

const BUFFER_LENGTH = 64 * 1024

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

/** Yields the events in order, skipping a final line that was truncated by a crash. */
export async function* readHistory(path: string): AsyncGenerator<HistoryEvent> {
  const file = await open(path)
  try {
    let previousLine: string | undefined
    for await (const line of file.readLines()) {
      if (previousLine !== undefined) yield parseEvent(previousLine)
      previousLine = line
    }
    if (previousLine !== undefined && previousLine.endsWith('}')) yield parseEvent(previousLine)
  } finally {
    await file.close()
  }
}

function parseEvent(line: string): HistoryEvent {
  // Lines were written by `append` from values of this type.
  const event: HistoryEvent = JSON.parse(line)
  return event
}

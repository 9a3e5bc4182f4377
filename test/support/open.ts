import { onTestFinished } from 'vitest'

interface Closable {
  close(): unknown
}

/** Returns `resource` and closes it when the test finishes. Resources are closed in reverse order. */
export function opened<One extends Closable>(one: One): One {
  onTestFinished(async () => {
    await one.close()
  })
  return one
}

import { onTestFinished } from 'vitest'

interface Closable {
  close(): unknown
}

/** Returns `resource` and closes it when the test finishes. Resources are closed in reverse order. */
export function opened<Resource extends Closable>(resource: Resource): Resource {
  onTestFinished(async () => {
    await resource.close()
  })
  return resource
}

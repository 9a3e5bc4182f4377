/**
 * Decodes one body with uploaded `.proto` files. Both are untrusted, so this runs in a worker that has no access to the
 * page or the network (`workerHeaders` in the server), and that the page ends after one result or a timeout.
 */
import protobuf from 'protobufjs'

export interface Schema {
  readonly files: readonly { readonly name: string; readonly text: string }[]
  /** The full name of the message type. Default: the first one. */
  readonly type?: string
}

export interface Job extends Schema {
  readonly body: Uint8Array
  readonly maxLength: number
}

export interface Decoded {
  readonly types: readonly string[]
  /** Cut off at `maxLength`. */
  readonly json?: string
  readonly error?: string
}

const TYPES_MAX = 2_000
const NAME_LENGTH_MAX = 300
/** Two bytes of a body can create a message, and with it an object for each of its repeated fields and maps. */
const OBJECTS_MAX = 4_000_000

function typesIn({ nestedArray }: protobuf.NamespaceBase): protobuf.Type[] {
  return nestedArray.flatMap((nested) => {
    if (nested instanceof protobuf.Type) return [nested, ...typesIn(nested)]
    return nested instanceof protobuf.Namespace ? typesIn(nested) : []
  })
}

function decode({ files, type: wanted, body, maxLength }: Job): Decoded {
  let types: string[] = []
  try {
    const root = new protobuf.Root()
    const imports = new Set(files.flatMap(({ text }) => protobuf.parse(text, root, { keepCase: true }).imports ?? []))
    const own = typesIn(root)
    types = own
      .map(({ fullName }) => fullName.slice(1))
      .filter(({ length }) => length <= NAME_LENGTH_MAX)
      .slice(0, TYPES_MAX)
    for (const path of imports) {
      const isBundled = path.startsWith('google/protobuf/') && !files.some(({ name }) => path.endsWith(`/${name}`))
      const nested = isBundled ? protobuf.common.get(path)?.nested : undefined
      if (nested !== undefined) root.addJSON(nested)
    }
    // These extend types that were not uploaded, usually to define options, which decoding does not need.
    root.deferred = []
    root.resolveAll()
    const name = wanted ?? types[0]
    if (name === undefined) throw new Error('the files define no message type')
    const collections = own.reduce(
      (max, { fieldsArray }) => Math.max(max, fieldsArray.filter(({ repeated, map }) => repeated || map).length),
      0,
    )
    const maxBytes = Math.floor((2 * OBJECTS_MAX) / (2 + collections))
    if (body.length > maxBytes) {
      throw new Error(`the body has ${body.length} bytes; the maximum for this schema is ${maxBytes}`)
    }
    const type = root.lookupType(`.${name}`)
    const object = type.toObject(type.decode(body), { longs: String, enums: String, bytes: String, json: true })
    // A long name in the schema can occur once for every two bytes of the body.
    let length = 0
    const json = JSON.stringify(object, (key, value: unknown) => {
      if (length > 8 * maxLength) return undefined
      length += key.length + (typeof value === 'string' ? value.length : 1)
      return value
    })
    return { types, json: json.slice(0, maxLength) }
  } catch (error) {
    return { types, error: (error instanceof Error ? error.message : String(error)).slice(0, 1_000) }
  }
}

addEventListener('message', ({ data }: MessageEvent<Job>) => postMessage(decode(data)))

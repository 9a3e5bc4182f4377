/** The URL of an object store: `s3://bucket/prefix?endpoint=URL&region=NAME`, or the path of a directory. */
import { resolve } from 'node:path'
import { fileURLToPath } from 'node:url'
import { isKey, objectStoreErrors } from './object-store.ts'

export interface S3Location {
  readonly kind: 's3'
  readonly bucket: string
  /** Empty, or ends with `/`. */
  readonly prefix: string
  readonly endpoint: string | undefined
  readonly region: string | undefined
  /** Whether requests name the bucket in the host name or in the path. */
  readonly addressing: 'virtual' | 'path' | undefined
}

export type StoreLocation = S3Location | { readonly kind: 'directory'; readonly path: string }

const PARAMETERS = ['endpoint', 'region', 'addressing']

// The text is not repeated, because a mistaken URL may contain a secret.
const invalid = (reason: string): Error =>
  objectStoreErrors.create('OBJECT_STORE_INVALID', `invalid object store URL: ${reason}`)

/** One spelling of a store's URL, without the parameters that only say how to reach it. */
export function storeNameOf(text: string): string {
  const location = parseStoreUrl(text)
  if (location.kind === 'directory') return location.path
  const { bucket, prefix, endpoint } = location
  return (
    `s3://${bucket}/${prefix}`.slice(0, -1) + (endpoint === undefined ? '' : `?endpoint=${new URL(endpoint).origin}`)
  )
}

/** Does no I/O. @throws `OBJECT_STORE_INVALID`. */
export function parseStoreUrl(text: string): StoreLocation {
  if (text === '') throw invalid('it is empty')
  if (!/^\w+:\//.test(text) || /^\w:/.test(text)) return { kind: 'directory', path: resolve(text) }
  const url = URL.canParse(text) ? new URL(text) : undefined
  if (url?.protocol === 'file:' && url.host === '') return { kind: 'directory', path: resolve(fileURLToPath(url)) }
  if (url?.protocol !== 's3:' || !/^[\w.-]+$/.test(url.host)) {
    throw invalid('use s3://BUCKET/PREFIX, with ?endpoint=URL for another server than AWS, or the path of a directory')
  }
  const unknown = url.searchParams.keys().find((name) => !PARAMETERS.includes(name))
  if (unknown !== undefined) throw invalid(`its parameters are ${PARAMETERS.join(', ')}, got ${unknown}`)
  const endpoint = url.searchParams.get('endpoint') ?? undefined
  if (url.username + url.password !== '' || endpoint?.includes('@') === true) {
    throw invalid('it must not contain credentials; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY instead')
  }
  if (endpoint !== undefined && !(/^https?:\/\//.test(endpoint) && URL.canParse(endpoint))) {
    throw invalid(`endpoint must start with https:// or http://, got ${endpoint}`)
  }
  const path = url.pathname.replaceAll(/^\/|\/$/g, '')
  if (path !== '' && !isKey(path)) throw invalid(`its prefix may contain letters, digits and _ . = - /, got ${path}`)
  const region = url.searchParams.get('region') ?? undefined
  if (region === '') throw invalid('region is empty')
  const addressing = url.searchParams.get('addressing') ?? undefined
  if (addressing !== undefined && addressing !== 'virtual' && addressing !== 'path') {
    throw invalid(`addressing must be virtual or path, got ${addressing}`)
  }
  return { kind: 's3', bucket: url.host, prefix: path === '' ? '' : `${path}/`, endpoint, region, addressing }
}

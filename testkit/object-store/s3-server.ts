/** Runs a real S3 server, SeaweedFS, which `npm run tools -- seaweedfs` installs. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, writeFileSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { CreateBucketCommand, DeleteObjectCommand, PutObjectCommand, S3Client } from '@aws-sdk/client-s3'
import { errorMessage } from '../../src/lib/errors.ts'
import { checkout, temporaryDirectory } from '../paths.ts'
import { freePorts } from '../ports.ts'

const PROGRAM = join(checkout, 'node_modules/.seaweedfs/bin/weed')
const SERVICES = ['s3', 'master', 'volume', 'filer']
const Bucket = 'raftmq'
const credentials = { accessKeyId: 'test-access-key', secretAccessKey: 'test-secret-key' }
const START_TIMEOUT_MS = 80_000

/** For `skipIf`. `.ci/run` fails if it cannot install the server, so a skip cannot go unnoticed there. */
export const hasS3 = (): boolean => existsSync(PROGRAM)

export interface S3Server {
  readonly port: number
  /** The credentials, for a child process or `vi.stubEnv`. */
  readonly env: Readonly<Record<'AWS_ACCESS_KEY_ID' | 'AWS_SECRET_ACCESS_KEY', string>>
  /** The URL of a prefix in the server's bucket. `port` can be that of a proxy. */
  url(prefix: string, port?: number): string
  stop(): Promise<void>
}

/** Resolves when the server's bucket accepts writes, after about 15 s. Start it once for a test file. */
export async function startS3(): Promise<S3Server> {
  if (!hasS3()) throw new Error('SeaweedFS is not installed: run npm run tools -- seaweedfs')
  const directory = temporaryDirectory('s3')
  const keys = [{ accessKey: credentials.accessKeyId, secretKey: credentials.secretAccessKey }]
  const identities = [{ name: 'test', credentials: keys, actions: ['Admin', 'Read', 'Write', 'List'] }]
  writeFileSync(join(directory, 's3.json'), JSON.stringify({ identities }))
  const port = await freePorts(8)
  const ports = SERVICES.flatMap((service, at) => [
    `-${service}.port=${port + 2 * at}`,
    `-${service}.port.grpc=${port + 2 * at + 1}`,
  ])
  const options = [
    '-ip=127.0.0.1',
    '-ip.bind=127.0.0.1',
    '-dir=.',
    '-master.telemetry=false',
    '-master.peers=none',
    '-master.volumeSizeLimitMB=1024',
    '-volume.max=64',
    '-volume.minFreeSpace=0',
    '-filer.localSocket=filer.sock',
    '-s3',
    '-s3.config=s3.json',
    '-s3.port.iceberg=0',
    '-s3.localSocket=s3.sock',
  ]
  const child = spawn(PROGRAM, ['-logtostderr', 'server', ...ports, ...options], {
    cwd: directory,
    stdio: ['ignore', 'ignore', 'pipe'],
  })
  let output = ''
  child.stderr.on('data', (chunk: Buffer) => {
    output = (output + chunk.toString()).slice(-2_000)
  })
  const closed = once(child, 'close')
  const kill = (): void => void child.kill('SIGKILL')
  process.once('exit', kill)
  const stop = async (): Promise<void> => {
    process.off('exit', kill)
    kill()
    await closed
    const sockets = SERVICES.map((service, at) => `/tmp/seaweedfs-${service}-grpc-${port + 2 * at + 1}.sock`)
    for (const path of [directory, ...sockets]) await rm(path, { recursive: true, force: true })
  }
  try {
    await createBucket(port, () => child.exitCode === null)
  } catch (error) {
    await stop()
    throw new Error(`SeaweedFS did not start: ${errorMessage(error)}\n${output}`, { cause: error })
  }
  return {
    port,
    env: { AWS_ACCESS_KEY_ID: credentials.accessKeyId, AWS_SECRET_ACCESS_KEY: credentials.secretAccessKey },
    url: (prefix, at = port) => `s3://${Bucket}/${prefix}?endpoint=http://127.0.0.1:${at}`,
    stop,
  }
}

async function createBucket(port: number, isRunning: () => boolean): Promise<void> {
  const endpoint = `http://127.0.0.1:${port}`
  const client = new S3Client({ endpoint, credentials, region: 'us-east-1', forcePathStyle: true, maxAttempts: 1 })
  const abort = { abortSignal: AbortSignal.timeout(START_TIMEOUT_MS) }
  try {
    for (; ; await delay(100)) {
      try {
        await client.send(new CreateBucketCommand({ Bucket }), abort).catch(() => undefined)
        // The first write creates a volume, and the server then holds the next one until it has warmed up.
        for (const length of [1, 2]) {
          await client.send(new PutObjectCommand({ Bucket, Key: 'ready', Body: Buffer.alloc(length) }), abort)
        }
        await client.send(new DeleteObjectCommand({ Bucket, Key: 'ready' }), abort)
        return
      } catch (error) {
        if (abort.abortSignal.aborted || !isRunning()) throw error
      }
    }
  } finally {
    client.destroy()
  }
}

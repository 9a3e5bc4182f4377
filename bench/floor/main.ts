/**
 * `FILE PORT` runs a follower of the floor, and `FILE PORT THREADS FOLLOWER_PORT…` its leader. Prints a line when
 * ready.
 */
import { serve } from './broker.ts'
import { follow, lead } from './replicas.ts'

const [file = '', port, threads, ...followerPorts] = process.argv.slice(2)
if (threads === undefined) follow(file, Number(port))
else serve(Number(port), Number(threads), lead(file, followerPorts.map(Number)))

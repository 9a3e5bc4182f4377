/** Retries and dead letters of feature level 1. */
import { PROPERTIES_BYTES_MAX } from '../message/record.ts'

/** Whether the RETRY_TOPIC property, which names the original topic, may have been left out because it did not fit. */
export const mayLackRetryTopic = (properties: Uint8Array): boolean => properties.length > PROPERTIES_BYTES_MAX - 512

// Annotations, as reads return them and devices keep them.
import { status } from '@grpc/grpc-js'
import { fromCode } from './errors.js'
import { isHidden, type MemberState } from './member-state.js'

/** A small encrypted value on a record or a conversation, such as a reaction or a title. */
export interface Annotation {
  /** Of the record; 0: the conversation itself. */
  seq: number
  /** Its owner; '': the application. */
  user: string
  value: Buffer
  /** The commit timestamp. */
  version: bigint
}

/** All annotations of one record. */
export interface AnnotationSet {
  seq: number
  /** Of the newest change, which may be a deletion. */
  version: bigint
  /** Ordered by user; empty if all were deleted. */
  annotations: Annotation[]
}

/** The part of an update that concerns the annotations of records, which the device may not have loaded. */
export interface AnnotationChanges {
  /** Each replaces all annotations of its record. */
  annotationSets: AnnotationSet[]
  /** Only from `followInbox`. Each replaces that of its user on its record, or deletes it if its value is empty. */
  annotations: Annotation[]
}

/**
 * Applies an update to a device's copy of the annotations on the records of its conversation. Each list is ordered by user,
 * and is replaced rather than modified.
 */
export function applyAnnotations(
  update: AnnotationChanges & { left: boolean, reset: boolean, head: { floorSeq: number }, member?: { state?: MemberState | undefined } },
  bySeq: Map<number, Annotation[]>,
): void {
  const store = (seq: number, list: Annotation[]) => list.length > 0 ? bySeq.set(seq, list) : bySeq.delete(seq)
  if (update.left || update.reset) bySeq.clear()
  const { head: { floorSeq }, member = {} } = update
  if (floorSeq > 1 || member.state?.hidden.length) for (const seq of bySeq.keys()) if (seq < floorSeq || isHidden(member, seq)) bySeq.delete(seq)
  for (const { seq, annotations } of update.annotationSets) store(seq, annotations)
  for (const changed of update.annotations) {
    const list = (bySeq.get(changed.seq) ?? []).filter(({ user }) => user !== changed.user)
    if (changed.value.length > 0) list.push(changed)
    store(changed.seq, list.sort((a, b) => Buffer.from(a.user).compare(Buffer.from(b.user))))
  }
}

/** @internal */
export function annotationOf(seq: bigint, { user, value, version }: { user: string, value: Uint8Array, version: bigint }): Annotation {
  return { seq: Number(seq), user, value: Buffer.from(value), version }
}

/** @internal Returns the field for a conversation's own annotation, if the answer has one. */
export function ownAnnotation({ annotation }: { annotation?: Parameters<typeof annotationOf>[1] | undefined }): { annotation?: Annotation } {
  return annotation ? { annotation: annotationOf(0n, annotation) } : {}
}

/** @internal Throws if a node has ignored the option `annotations`. */
export function checkConfirmed(asked: boolean | undefined, { withAnnotations }: { withAnnotations: boolean }): void {
  if (asked && !withAnnotations) throw fromCode(status.FAILED_PRECONDITION, "a node's release is too old for annotations: upgrade all nodes")
}

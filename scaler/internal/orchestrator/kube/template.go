package kube

import (
	"hash/fnv"
	"strconv"

	corev1 "k8s.io/api/core/v1"
)

// templateHashKey is the annotation under which a trimmed pod template keeps the hash of the whole one.
// It is not a valid annotation name, so no real template has it.
const templateHashKey = "template hash"

// templateHash returns a hash of a pod template, which is the same before and after trimming.
func templateHash(t *corev1.PodTemplateSpec) string {
	if hash, trimmed := t.Annotations[templateHashKey]; trimmed {
		return hash
	}
	encoded, _ := t.Marshal() // generated code that sorts maps and cannot fail
	hash := fnv.New64a()
	_, _ = hash.Write(encoded)
	return strconv.FormatUint(hash.Sum64(), 16)
}

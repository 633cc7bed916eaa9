package kube

import (
	"hash/fnv"
	"strconv"

	corev1 "k8s.io/api/core/v1"
)

// templateHashKey is the annotation that holds the hash of the complete pod template, once the informer has
// trimmed the template of unused fields to save memory. It is not a valid annotation name, so no real
// template has it.
const templateHashKey = "template hash"

// templateHash returns a hash of a pod template, which is the same before and after trimming.
func templateHash(t *corev1.PodTemplateSpec) string {
	if hash, isTrimmed := t.Annotations[templateHashKey]; isTrimmed {
		return hash
	}
	encoded, _ := t.Marshal() // generated code that sorts maps and cannot fail
	hash := fnv.New64a()
	_, _ = hash.Write(encoded)
	return strconv.FormatUint(hash.Sum64(), 16)
}

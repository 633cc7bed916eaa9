package raftnode

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/storage/statestore"
)

// maxNamesInError limits how many damaged items an error names.
const maxNamesInError = 20

// verifyState checks a store on which no node is running: its structure, its item counts, every checksum, and that
// every item has its payload. The error names what is damaged. lost names the items that are already marked as lost.
func verifyState(store *statestore.Store) (lost []string, err error) {
	found, err := findUnreadablePayloads(store)
	if err == nil && len(found.damaged) > 0 {
		err = fmt.Errorf("%w: %s", statestore.ErrDamaged, joinNames(sortedNames(found.damaged)))
	}
	return sortedNames(found.lost), err
}

// markUnreadablePayloadsLost marks the damaged and missing payloads in a copy of a store, and names their items.
func markUnreadablePayloadsLost(store *statestore.Store) (names []string, err error) {
	found, err := findUnreadablePayloads(store)
	if err != nil {
		return nil, err
	}
	for key := range found.damaged {
		mark := store.MarkLost
		if _, err := store.ExportPayload([]byte(key)); errors.Is(err, statestore.ErrNotFound) {
			mark = store.AddLost
		}
		if err := mark([]byte(key)); err != nil {
			return nil, err
		}
	}
	return sortedNames(found.damaged), nil
}

// unreadablePayloads holds the names of items by the keys of their payloads.
type unreadablePayloads struct{ damaged, lost map[string]string }

// findUnreadablePayloads verifies a store, and fails if anything other than a payload is damaged.
func findUnreadablePayloads(store *statestore.Store) (unreadablePayloads, error) {
	found := unreadablePayloads{damaged: map[string]string{}, lost: map[string]string{}}
	if err := store.Flush(store.AppliedIndex()); err != nil {
		return found, err
	}
	err := store.Verify()
	if damage, ok := errors.AsType[*statestore.PayloadError](err); ok {
		for _, key := range damage.Keys {
			found.damaged[string(key)] = fmt.Sprintf("payload %x", key)
		}
	} else if err != nil {
		return found, err
	}
	machine, err := fsm.Load(store.DurableIndex(), store.ForEachRecord, kinds...)
	if err != nil {
		return found, err
	}
	machine.VisitPayloads(func(key []byte, name func() string) {
		switch _, readErr := store.ExportPayload(key); {
		case errors.Is(readErr, statestore.ErrLost):
			found.lost[string(key)] = name()
		case errors.Is(readErr, statestore.ErrDamaged), errors.Is(readErr, statestore.ErrNotFound):
			found.damaged[string(key)] = name()
		case readErr != nil:
			err = readErr
		}
	})
	return found, err
}

func sortedNames(byKey map[string]string) []string {
	return slices.Compact(slices.Sorted(maps.Values(byKey)))
}

func joinNames(names []string) string {
	if len(names) <= maxNamesInError {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", joinNames(names[:maxNamesInError]), len(names)-maxNamesInError)
}

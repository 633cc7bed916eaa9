package fsm

import "fmt"

// Load rebuilds a machine from a store. forEachRecord must call its argument for every record of every
// bucket, in key order within a bucket, and may omit payloads. It passes each record as the Op (store
// operation) that would write it. appliedIndex is the index of the last log entry that the records reflect.
// kinds are the pluggable state machines to host.
//
// No record holds the size of a retained function response, so the caller must call LoadResponseSizes
// afterwards.
func Load(appliedIndex uint64, forEachRecord func(func(Op) error) error, kinds ...Kind) (*Machine, error) {
	m := New(kinds...)
	m.appliedIndex = appliedIndex
	err := forEachRecord(func(op Op) error {
		if err := m.loadRecord(op); err != nil {
			return fmt.Errorf("loading key %x of bucket %d: %w", op.Key, op.Bucket, err)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	// Finished calls are listed in the order in which they finished, so they can be added only once all are
	// known.
	m.addLoadedFinishedCalls()
	for _, f := range m.functionsByNumber {
		if f.counters.Accepted > 0 {
			f.lastGrantAtMs = m.nowMs
		}
	}
	err = m.loadOwnedCalls()
	if err != nil {
		return nil, err
	}
	return m, nil
}

func (m *Machine) loadRecord(op Op) error {
	if !op.Bucket.isHashedInMetadata() {
		m.updateHash(op.Bucket, op.Key, op.Value)
	}
	// Offer the record to each subsystem (a part of the machine, such as calls) until one recognizes it.
	for i := range subsystems {
		if handled, err := subsystems[i].load(m, op); handled {
			return err
		}
	}
	return errMalformedRecord
}

package fsm

import "fmt"

// Load rebuilds a machine from a store. forEachRecord must call its argument for every record of every
// bucket, in key order within a bucket, and may omit payloads. index is the applied index that was stored
// with the records. The caller must call LoadResponseSizes afterwards.
func Load(index uint64, forEachRecord func(func(Op) error) error, kinds ...Kind) (*Machine, error) {
	m := New(kinds...)
	m.applied = index
	err := forEachRecord(func(o Op) error {
		if err := m.loadRecord(o); err != nil {
			return fmt.Errorf("loading key %x of bucket %d: %w", o.Key, o.Bucket, err)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	m.rebuildHistory()
	return m, nil
}

func (m *Machine) loadRecord(o Op) error {
	if o.Bucket != BucketPayload { // the state record already includes the hash of the payloads
		m.updateHash(o.Bucket, o.Key, o.Value)
	}
	for i := range subsystems {
		if handled, err := subsystems[i].load(m, o); handled {
			return err
		}
	}
	return errMalformedRecord
}

package statusview

import (
	"bytes"
	"encoding/json"
	"maps"
)

// Edit decodes a JSON object as a T, and returns it with the changes that edit makes. Whatever edit does not change
// stays as it was received, at any depth, so fields that T lacks are passed on and absent ones stay absent. An array
// that changes is replaced as a whole. Text that is not a T is returned unchanged.
func Edit[T any](text []byte, edit func(*T)) []byte {
	var value T
	if json.Unmarshal(text, &value) != nil {
		return text
	}
	before, _ := json.Marshal(value) // it has just been decoded
	edit(&value)
	after, err := json.Marshal(value)
	if err != nil {
		return text
	}
	return applyChange(text, before, after)
}

// applyChange applies the difference between before and after to received. nil stands for an absent value.
func applyChange(received, before, after json.RawMessage) json.RawMessage {
	if bytes.Equal(before, after) {
		return received
	}
	fields := fieldsOf(received)
	oldFields := fieldsOf(before)
	newFields := fieldsOf(after)
	if fields == nil || newFields == nil {
		return after
	}
	for name, value := range newFields {
		fields[name] = applyChange(fields[name], oldFields[name], value)
	}
	maps.DeleteFunc(fields, func(name string, value json.RawMessage) bool {
		return value == nil || (oldFields[name] != nil && newFields[name] == nil)
	})
	changed, _ := json.Marshal(fields) // all of it is valid JSON
	return changed
}

// fieldsOf returns the fields of an object, and nil for any other value.
func fieldsOf(value json.RawMessage) (fields map[string]json.RawMessage) {
	_ = json.Unmarshal(value, &fields)
	return fields
}

// Package surface describes a program's public API surface as lines of text, so that tests can detect
// incompatible changes. Each line names one element, such as a JSON field, followed by " | " and its
// guaranteed properties. The hidden `surface` command of each program prints its lines, and
// integration/surface holds the combined list.
package surface

import (
	"encoding"
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"time"
)

// Names of JSON types. NullableSuffix is appended for a field that may be null, and OptionalSuffix for one
// that may be omitted.
const (
	Text           = "text"
	Number         = "number"
	Boolean        = "true/false"
	Object         = "object"
	Array          = "array"
	Any            = "anything"
	NullableSuffix = " or null"
	OptionalSuffix = ", sometimes"
)

// DescribeJSON returns one line for each field that encoding/json writes for the type of value. Each line
// starts with linePrefix, such as `json GET /cluster`. In a field's path, [] stands for an array element and
// {} for a map value.
func DescribeJSON(linePrefix string, value any) []string {
	w := walker{linePrefix: linePrefix}
	t := reflect.TypeOf(value)
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	w.walkChildren("", t)
	return w.lines
}

// walker collects the lines for a type by reflection.
type walker struct {
	linePrefix string
	lines      []string
	visiting   []reflect.Type // the enclosing struct types, to stop at recursive types
}

// addField adds the line for one field, and the lines for everything nested in it. optionalSuffix is
// OptionalSuffix if the field may be omitted, and otherwise empty.
func (w *walker) addField(path string, t reflect.Type, optionalSuffix string) {
	nullSuffix := ""
	for t.Kind() == reflect.Pointer {
		t, nullSuffix = t.Elem(), NullableSuffix
	}
	w.lines = append(w.lines, w.linePrefix+" "+path+" | "+jsonTypeName(t)+nullSuffix+optionalSuffix)
	w.walkChildren(path, t)
}

// walkChildren adds the lines for what t contains: the elements of an array or map, or the fields of a
// struct.
func (w *walker) walkChildren(path string, t reflect.Type) {
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	switch jsonTypeName(t) {
	case Array:
		w.walkElement(path+"[]", t.Elem())
	case Object:
		if t.Kind() == reflect.Map {
			w.walkElement(path+"{}", t.Elem())
			return
		}
		if slices.Contains(w.visiting, t) {
			return
		}
		w.visiting = append(w.visiting, t)
		w.walkFields(path, t)
		w.visiting = w.visiting[:len(w.visiting)-1]
	}
}

// walkElement describes the element type of an array or map. A struct gets no line of its own, only its
// fields do.
func (w *walker) walkElement(path string, t reflect.Type) {
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	if jsonTypeName(t) != Object || t.Kind() == reflect.Map {
		w.addField(path, t, "")
		return
	}
	w.walkChildren(path, t)
}

// walkFields adds the lines for the fields of the struct t, including those of embedded structs.
func (w *walker) walkFields(path string, t reflect.Type) {
	if path != "" {
		path += "."
	}
	for i := range t.NumField() {
		f := t.Field(i)
		tag, options, _ := strings.Cut(f.Tag.Get("json"), ",")
		switch {
		case tag == "-" || (!f.IsExported() && !f.Anonymous):
		case f.Anonymous && tag == "":
			inner := f.Type
			if inner.Kind() == reflect.Pointer {
				inner = inner.Elem()
			}
			w.walkFields(strings.TrimSuffix(path, "."), inner)
		default:
			name := f.Name
			if tag != "" {
				name = tag
			}
			optionalSuffix := ""
			if strings.Contains(options, "omit") {
				optionalSuffix = OptionalSuffix
				if f.Type.Kind() == reflect.Pointer { // nil is omitted rather than written as null
					f.Type = f.Type.Elem()
				}
			}
			w.addField(path+name, f.Type, optionalSuffix)
		}
	}
}

// jsonTypeName returns the name of the JSON type that t is encoded as.
func jsonTypeName(t reflect.Type) string {
	switch {
	case t == reflect.TypeFor[json.RawMessage]():
		return Any
	case t == reflect.TypeFor[time.Time](), reflect.PointerTo(t).Implements(reflect.TypeFor[encoding.TextMarshaler]()):
		return Text
	case reflect.PointerTo(t).Implements(reflect.TypeFor[json.Marshaler]()):
		return Any
	}
	switch t.Kind() {
	case reflect.String:
		return Text
	case reflect.Bool:
		return Boolean
	case reflect.Slice, reflect.Array:
		if t.Kind() == reflect.Slice && t.Elem().Kind() == reflect.Uint8 {
			return Text
		}
		return Array
	case reflect.Struct, reflect.Map:
		return Object
	case reflect.Interface:
		return Any
	}
	return Number
}

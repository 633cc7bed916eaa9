package settings

import (
	"encoding"
	"fmt"
	"log/slog"
	"net/url"
	"reflect"
	"strings"
	"time"
)

// LogAttrs returns the configuration as slog attributes. Names have no program prefix, secrets appear as
// "(set)", and passwords in URLs are redacted. cfg is a struct or a pointer to one.
func LogAttrs(cfg any) []any {
	groups, err := collectGroups("", addressableStruct(cfg))
	if err != nil {
		return []any{slog.String("settings", err.Error())}
	}
	var attrs []any
	for _, f := range fieldsInOrder(groups) {
		attrs = append(attrs, slog.String(f.name, f.displayValue()))
	}
	return attrs
}

// addressableStruct returns an addressable copy of cfg, which is a struct or a pointer to one.
func addressableStruct(cfg any) reflect.Value {
	v := reflect.Indirect(reflect.ValueOf(cfg))
	if v.Kind() != reflect.Struct {
		return reflect.ValueOf(struct{}{})
	}
	addressable := reflect.New(v.Type()).Elem()
	addressable.Set(v)
	return addressable
}

func (f field) displayValue() string {
	if f.isSecret {
		if f.value.IsZero() {
			return ""
		}
		return "(set)"
	}
	return formatValue(f.value)
}

// formatValue formats a setting's value for the log, and redacts the password in a URL.
func formatValue(v reflect.Value) string {
	if v.Kind() == reflect.Slice {
		items := make([]string, v.Len())
		for i := range items {
			items[i] = formatValue(v.Index(i))
		}
		return strings.Join(items, ",")
	}
	if v.Kind() == reflect.Pointer && v.IsNil() {
		return ""
	}
	if m, ok := v.Interface().(encoding.TextMarshaler); ok {
		if b, err := m.MarshalText(); err == nil {
			return string(b)
		}
	}
	s := fmt.Sprint(v.Interface())
	if strings.Contains(s, "://") && strings.Contains(s, "@") {
		if u, err := url.Parse(s); err == nil {
			return u.Redacted()
		}
		return "(hidden: looks like an address with a password)"
	}
	return s
}

// Names returns the names of the configuration's variables, including their aliases.
func Names(prefix string, cfg any) ([]string, error) {
	groups, err := collectGroups(prefix, addressableStruct(cfg))
	if err != nil {
		return nil, err
	}
	var names []string
	for _, f := range fieldsInOrder(groups) {
		names = append(names, f.name)
		names = append(names, f.aliases...)
	}
	return names, nil
}

// Markdown renders the configuration as a table, one row per variable, for docs/configuration.md.
func Markdown(prefix string, cfg any) string {
	groups, err := collectGroups(prefix, addressableStruct(cfg))
	if err != nil {
		return err.Error() + "\n"
	}
	var b strings.Builder
	b.WriteString("| name | type | default | meaning | also read |\n|---|---|---|---|---|\n")
	for _, f := range fieldsInOrder(groups) {
		defaultCell := "–"
		if value, ok := f.structField.Tag.Lookup("envDefault"); ok && value != "" {
			defaultCell = "`" + escapeMarkdownCell(value) + "`"
		}
		aliases := make([]string, len(f.aliases))
		for i, alias := range f.aliases {
			aliases[i] = "`" + escapeMarkdownCell(alias) + "`"
		}
		doc := f.structField.Tag.Get("doc")
		if f.isSecret {
			doc += " Never shown."
		}
		fmt.Fprintf(&b, "| `%s` | %s | %s | %s | %s |\n", f.name, displayTypeName(f.structField.Type), defaultCell,
			escapeMarkdownCell(doc),
			strings.Join(aliases, ", "))
	}
	return b.String()
}

func escapeMarkdownCell(s string) string {
	return strings.ReplaceAll(strings.ReplaceAll(s, "|", `\|`), "\n", " ")
}

// displayTypeName returns the name of a type as shown to users.
func displayTypeName(t reflect.Type) string {
	if named, ok := reflect.New(t).Interface().(interface{ SettingType() string }); ok {
		return named.SettingType()
	}
	switch {
	case t == reflect.TypeFor[time.Duration]():
		return "duration"
	case t == reflect.TypeFor[Level]() || t == reflect.TypeFor[slog.Level]():
		return "log level"
	case t.Kind() == reflect.Slice:
		return "comma list of " + displayTypeName(t.Elem()) + "s"
	case t.PkgPath() == "net/netip" && t.Name() == "Prefix":
		return "network"
	case t.PkgPath() == "net/netip":
		return "address"
	}
	switch t.Kind() {
	case reflect.Bool:
		return "true/false"
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64,
		reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		return "number"
	case reflect.Float32, reflect.Float64:
		return "decimal"
	case reflect.String:
		return "text"
	case reflect.Pointer:
		return displayTypeName(t.Elem())
	}
	return t.Name()
}

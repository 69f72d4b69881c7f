package scaffold

// schema is the part of JSON Schema that the repository's files need.
type schema struct {
	Dialect     string     `json:"$schema,omitempty"`
	Description string     `json:"description,omitempty"`
	Type        []string   `json:"type,omitempty"`
	Enum        []any      `json:"enum,omitempty"`
	Pattern     string     `json:"pattern,omitempty"`
	Minimum     *int64     `json:"minimum,omitempty"`
	Maximum     *int64     `json:"maximum,omitempty"`
	Items       *schema    `json:"items,omitempty"`
	Properties  properties `json:"properties,omitempty"`
	Required    []string   `json:"required,omitempty"`
	// Additional is false for an object with fixed keys, and the schema of the values for a map.
	Additional any `json:"additionalProperties,omitempty"`
}

type properties map[string]schema

func typed(description string, types ...string) schema {
	return schema{Description: description, Type: types}
}

func text(description string) schema    { return typed(description, "string") }
func boolean(description string) schema { return typed(description, "boolean") }
func scalar(description string) schema  { return typed(description, "string", "integer", "boolean") }

func matching(description, pattern string) schema {
	s := text(description)
	s.Pattern = pattern
	return s
}

func name(description string) schema {
	return matching(description, `^[a-z0-9]([a-z0-9.-]{0,61}[a-z0-9])?$`)
}

func duration(description string) schema {
	return matching(description+" A duration such as 90s, 5m or 72h.", `^(0|([0-9.]+(ns|us|µs|ms|s|m|h))+)$`)
}

func integer(description string, lowest, highest int64) schema {
	s := typed(description, "integer")
	s.Minimum, s.Maximum = &lowest, &highest
	return s
}

func oneOf[T any](description string, values ...T) schema {
	s := schema{Description: description}
	for _, v := range values {
		s.Enum = append(s.Enum, v)
	}
	return s
}

func list(description string, item schema) schema {
	s := typed(description, "array")
	s.Items = &item
	return s
}

func mapOf(description string, value schema) schema {
	s := typed(description, "object")
	s.Additional = value
	return s
}

func object(description string, keys properties, required ...string) schema {
	s := typed(description, "object")
	s.Properties, s.Required, s.Additional = keys, required, false
	return s
}

// orEmpty also accepts a file that holds only comments, as the loader does for apps and sites.
func orEmpty(s schema) schema {
	s.Type = append(s.Type, "null")
	return s
}

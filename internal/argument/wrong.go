package argument

// UsageError marks an error that the caller can cure by asking differently.
type UsageError struct{ error }

// Unwrap makes the cause and its remedy visible.
func (e UsageError) Unwrap() error { return e.error }

// Wrong is a UsageError with this cause.
func Wrong(cause error) error { return UsageError{cause} }

// Package a has internal and external tests.
package a

func answer() int { return 42 }

// Answer is for the external tests.
func Answer() int { return answer() }

package released

import "testing"

// The names in this file go when their last caller uses Release.
const (
	Commit       = string(V01)
	SecondCommit = string(V02)
	ThirdCommit  = string(V03)
	FourthCommit = string(V04)
	FifthCommit  = string(V05)
)

// Source is V01.Source.
func Source(t testing.TB) string { return V01.Source(t) }

// Binary is V01.Binary.
func Binary(t testing.TB) string { return V01.Binary(t) }

// SecondSource is V02.Source.
func SecondSource(t testing.TB) string { return V02.Source(t) }

// SecondBinary is V02.Binary.
func SecondBinary(t testing.TB) string { return V02.Binary(t) }

// ThirdSource is V03.Source.
func ThirdSource(t testing.TB) string { return V03.Source(t) }

// ThirdBinary is V03.Binary.
func ThirdBinary(t testing.TB) string { return V03.Binary(t) }

// FourthSource is V04.Source.
func FourthSource(t testing.TB) string { return V04.Source(t) }

// FourthBinary is V04.Binary.
func FourthBinary(t testing.TB) string { return V04.Binary(t) }

// FifthSource is V05.Source.
func FifthSource(t testing.TB) string { return V05.Source(t) }

// FifthBinary is V05.Binary.
func FifthBinary(t testing.TB) string { return V05.Binary(t) }

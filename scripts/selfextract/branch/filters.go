package branch

import "encoding/binary"

// amd64 rewrites the operands of CALL and of instructions that address memory relative to RIP. It recognises them only
// by bytes that it leaves unchanged, so the decoder finds the same places.
func amd64(code []byte, at uint32, decode bool) {
	var before uint32 // the last bytes since the previous operand
	for i := 0; i+4 < len(code); i++ {
		before = before<<8 | uint32(code[i])
		if !precedesAddress(byte(before>>16), byte(before>>8), byte(before)) {
			continue
		}
		// Big endian, so that the high bytes, which rarely differ, extend the match of the opcode.
		operand, next := code[i+1:i+5], at+uint32(i)+5
		if decode {
			binary.LittleEndian.PutUint32(operand, binary.BigEndian.Uint32(operand)-next)
		} else {
			binary.BigEndian.PutUint32(operand, binary.LittleEndian.Uint32(operand)+next)
		}
		i += 4
		before = 0
	}
}

// precedesAddress guesses whether a relative address follows the bytes a, b and c.
func precedesAddress(a, b, c byte) bool {
	if c == 0xe8 { // CALL, unless the byte is part of another instruction
		stackOffset := a&0xc7 == 0x84 && b == 0x24
		registers := a&0xf8 == 0x48 && (b == 0x89 || b == 0xc1 || b == 0x83 || b == 0x29 || b == 0x39 || b == 0x01)
		return !stackOffset && !registers
	}
	if c&0xc7 != 0x05 { // the ModRM byte of an operand relative to RIP
		return false
	}
	switch b {
	case 0x8d, 0x8b, 0x89, 0x83, 0x80, 0x39, 0x3b, 0x10, 0x11: // LEA, MOV, CMP, MOVUPS
		return true
	}
	return false
}

// arm64 rewrites the operands of BL, which counts instructions, and of ADRP, which counts pages of 4 KiB.
func arm64(code []byte, at uint32, decode bool) {
	for i := 0; i+4 <= len(code); i += 4 {
		word, page := (at+uint32(i))>>2, (at+uint32(i))>>12
		if decode {
			word, page = -word, -page
		}
		switch op := binary.LittleEndian.Uint32(code[i:]); {
		case op&0xfc000000 == 0x94000000:
			binary.LittleEndian.PutUint32(code[i:], 0x94000000|(op+word)&0x03ffffff)
		case op&0x9f000000 == 0x90000000:
			// The operand has its low 2 bits at bit 29 and its high 19 bits at bit 5.
			target := (op>>29&3 | op>>5&0x7ffff<<2) + page
			binary.LittleEndian.PutUint32(code[i:], op&0x9f00001f|target&3<<29|target>>2&0x7ffff<<5)
		}
	}
}

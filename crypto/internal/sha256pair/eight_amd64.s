//go:build !purego

#include "textflag.h"

// Each register holds one word of eight messages. Y0-Y7 are the working variables a to h of FIPS 180-4, 6.2.2,
// Y16-Y31 the last 16 words of the message schedule, Y8-Y13 scratch, and Y15 the order of the bytes. The
// registers have 256 bits, because those of 512 lower the clock of the processors that run this code.

// The truth tables of VPTERNLOGD.
#define XOR $0x96
#define CH  $0xca
#define MAJ $0xe8

// ROWS reads 16 bytes of two messages into the halves of a register.
#define ROWS(at, low, high, x, y) \
	VMOVDQU     at(low)(BX*1), x         \
	VINSERTI128 $1, at(high)(BX*1), y, y \
	VPSHUFB     Y15, y, y

// LOAD reads four words of all messages, and transposes them.
#define LOAD(at, w0, w1, w2, w3) \
	ROWS(at, SI, R10, X8, Y8)   \
	ROWS(at, DI, R11, X9, Y9)   \
	ROWS(at, R8, R12, X10, Y10) \
	ROWS(at, R9, R13, X11, Y11) \
	VPUNPCKLDQ  Y9, Y8, Y12     \
	VPUNPCKHDQ  Y9, Y8, Y8      \
	VPUNPCKLDQ  Y11, Y10, Y13   \
	VPUNPCKHDQ  Y11, Y10, Y10   \
	VPUNPCKLQDQ Y13, Y12, w0    \
	VPUNPCKHQDQ Y13, Y12, w1    \
	VPUNPCKLQDQ Y10, Y8, w2     \
	VPUNPCKHQDQ Y10, Y8, w3

// SIGMA adds one of the four sigma functions of x to sum. Its third part is a rotation or a shift.
#define SIGMA(x, first, second, op, third, sum) \
	VPRORD     $first, x, Y8    \
	VPRORD     $second, x, Y9   \
	op         $third, x, Y10   \
	VPTERNLOGD XOR, Y10, Y9, Y8 \
	VPADDD     Y8, sum, sum

// SELECT adds Ch or Maj of x, y and z to sum.
#define SELECT(table, x, y, z, sum) \
	VMOVDQA    x, Y11           \
	VPTERNLOGD table, z, y, Y11 \
	VPADDD     Y11, sum, sum

// ROUND leaves the new e in d and the new a in h: the next round renames the registers.
#define ROUND(k, w, a, b, c, d, e, f, g, h) \
	VPADDD.BCST k(AX), h, h        \
	VPADDD      w, h, h            \
	SELECT(CH, e, f, g, h)         \
	SIGMA(e, 6, 11, VPRORD, 25, h) \
	VPADDD      h, d, d            \
	SELECT(MAJ, a, b, c, h)        \
	SIGMA(a, 2, 13, VPRORD, 22, h)

// NEXT replaces word t of the schedule by word t+16, given words t+1, t+9 and t+14.
#define NEXT(w, w1, w9, w14) \
	VPADDD w9, w, w              \
	SIGMA(w1, 7, 18, VPSRLD, 3, w) \
	SIGMA(w14, 17, 19, VPSRLD, 10, w)

// LAST takes the place of NEXT in the last 16 rounds.
#define LAST(w, w1, w9, w14)

#define ROUNDS16(schedule) \
	ROUND(0, Y16, Y0, Y1, Y2, Y3, Y4, Y5, Y6, Y7)   \
	schedule(Y16, Y17, Y25, Y30)                    \
	ROUND(4, Y17, Y7, Y0, Y1, Y2, Y3, Y4, Y5, Y6)   \
	schedule(Y17, Y18, Y26, Y31)                    \
	ROUND(8, Y18, Y6, Y7, Y0, Y1, Y2, Y3, Y4, Y5)   \
	schedule(Y18, Y19, Y27, Y16)                    \
	ROUND(12, Y19, Y5, Y6, Y7, Y0, Y1, Y2, Y3, Y4)  \
	schedule(Y19, Y20, Y28, Y17)                    \
	ROUND(16, Y20, Y4, Y5, Y6, Y7, Y0, Y1, Y2, Y3)  \
	schedule(Y20, Y21, Y29, Y18)                    \
	ROUND(20, Y21, Y3, Y4, Y5, Y6, Y7, Y0, Y1, Y2)  \
	schedule(Y21, Y22, Y30, Y19)                    \
	ROUND(24, Y22, Y2, Y3, Y4, Y5, Y6, Y7, Y0, Y1)  \
	schedule(Y22, Y23, Y31, Y20)                    \
	ROUND(28, Y23, Y1, Y2, Y3, Y4, Y5, Y6, Y7, Y0)  \
	schedule(Y23, Y24, Y16, Y21)                    \
	ROUND(32, Y24, Y0, Y1, Y2, Y3, Y4, Y5, Y6, Y7)  \
	schedule(Y24, Y25, Y17, Y22)                    \
	ROUND(36, Y25, Y7, Y0, Y1, Y2, Y3, Y4, Y5, Y6)  \
	schedule(Y25, Y26, Y18, Y23)                    \
	ROUND(40, Y26, Y6, Y7, Y0, Y1, Y2, Y3, Y4, Y5)  \
	schedule(Y26, Y27, Y19, Y24)                    \
	ROUND(44, Y27, Y5, Y6, Y7, Y0, Y1, Y2, Y3, Y4)  \
	schedule(Y27, Y28, Y20, Y25)                    \
	ROUND(48, Y28, Y4, Y5, Y6, Y7, Y0, Y1, Y2, Y3)  \
	schedule(Y28, Y29, Y21, Y26)                    \
	ROUND(52, Y29, Y3, Y4, Y5, Y6, Y7, Y0, Y1, Y2)  \
	schedule(Y29, Y30, Y22, Y27)                    \
	ROUND(56, Y30, Y2, Y3, Y4, Y5, Y6, Y7, Y0, Y1)  \
	schedule(Y30, Y31, Y23, Y28)                    \
	ROUND(60, Y31, Y1, Y2, Y3, Y4, Y5, Y6, Y7, Y0)  \
	schedule(Y31, Y16, Y24, Y29)

// FEED adds the state from before the block, and keeps the sum.
#define FEED(at, s) \
	VPADDD  at(DX), s, s \
	VMOVDQU s, at(DX)

// func blocks8(s *states, p *[8]*byte, n uint64)
TEXT ·blocks8(SB), NOSPLIT, $0-24
	MOVQ s+0(FP), DX
	MOVQ p+8(FP), AX
	MOVQ n+16(FP), CX
	MOVQ 0(AX), SI
	MOVQ 8(AX), DI
	MOVQ 16(AX), R8
	MOVQ 24(AX), R9
	MOVQ 32(AX), R10
	MOVQ 40(AX), R11
	MOVQ 48(AX), R12
	MOVQ 56(AX), R13
	XORQ BX, BX // the offset of the block in each message

	VBROADCASTI128 bigEndian<>(SB), Y15
	VMOVDQU        0(DX), Y0
	VMOVDQU        32(DX), Y1
	VMOVDQU        64(DX), Y2
	VMOVDQU        96(DX), Y3
	VMOVDQU        128(DX), Y4
	VMOVDQU        160(DX), Y5
	VMOVDQU        192(DX), Y6
	VMOVDQU        224(DX), Y7

block:
	LOAD(0, Y16, Y17, Y18, Y19)
	LOAD(16, Y20, Y21, Y22, Y23)
	LOAD(32, Y24, Y25, Y26, Y27)
	LOAD(48, Y28, Y29, Y30, Y31)
	LEAQ ·k256(SB), AX
	LEAQ 192(AX), R14 // the constants of the last 16 rounds

rounds:
	ROUNDS16(NEXT)
	ADDQ $64, AX
	CMPQ AX, R14
	JNE  rounds
	ROUNDS16(LAST)

	FEED(0, Y0)
	FEED(32, Y1)
	FEED(64, Y2)
	FEED(96, Y3)
	FEED(128, Y4)
	FEED(160, Y5)
	FEED(192, Y6)
	FEED(224, Y7)
	ADDQ $64, BX
	DECQ CX
	JNZ  block

	VZEROUPPER
	RET

DATA bigEndian<>+0(SB)/8, $0x0405060700010203
DATA bigEndian<>+8(SB)/8, $0x0c0d0e0f08090a0b
GLOBL bigEndian<>(SB), RODATA|NOPTR, $16

// SPDX-License-Identifier: Apache-2.0

#include "textflag.h"

TEXT ·Prefetch(SB), NOSPLIT, $0-8
	MOVQ at+0(FP), AX
	PREFETCHT0 (AX)
	RET

//! CRC32C of frames and messages.
//!
//! Most inputs have some hundred bytes. One chain of `crc32` instructions takes three cycles for each eight bytes, and the library runs several chains only on
//! longer inputs. So this module splits the input into three lanes, and joins their remainders by carry-less multiplication. Other processors use the library.

/// Continues a checksum over more bytes; the checksum of no bytes is 0.
#[inline]
#[must_use]
pub fn append(crc: u32, bytes: &[u8]) -> u32 {
    append_seeded(crc, [], bytes)
}

/// Continues a checksum over little-endian words, and then over bytes.
#[inline]
pub(crate) fn append_seeded<const N: usize>(crc: u32, seed: [u64; N], bytes: &[u8]) -> u32 {
    #[cfg(target_arch = "x86_64")]
    if is_x86_feature_detected!("sse4.2") && is_x86_feature_detected!("pclmulqdq") {
        #[expect(unsafe_code, reason = "the function is safe code that needs features of the processor")]
        // SAFETY: the processor has both features.
        return unsafe { lanes::append(crc, seed, bytes) };
    }
    by_library(crc, seed, bytes)
}

fn by_library<const N: usize>(crc: u32, seed: [u64; N], bytes: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c_append(crc, seed.map(u64::to_le_bytes).as_flattened()), bytes)
}

#[cfg(target_arch = "x86_64")]
mod lanes {
    use std::arch::x86_64::{
        _mm_clmulepi64_si128, _mm_crc32_u8, _mm_crc32_u64, _mm_cvtsi64_si128, _mm_cvtsi128_si64,
    };

    /// Length of a lane, in words of eight bytes. Joining shorter lanes costs more than they save.
    const WORDS_MIN: usize = 4;
    const WORDS_MAX: usize = 128;
    const POLYNOMIAL: u32 = 0x82F6_3B78;

    /// Entry `n` moves a remainder over `n` words: x^(64 n - 33) modulo the polynomial, reflected. The multiplication and the reduction add 33 to the power.
    static SHIFTS: [u32; 2 * WORDS_MAX + 1] = {
        let mut shifts = [0; 2 * WORDS_MAX + 1];
        let (mut value, mut power) = (1_u32 << 31, 33);
        while power <= 128 * WORDS_MAX {
            if power % 64 == 0 {
                shifts[power / 64] = value;
            }
            value = (value >> 1) ^ ((value & 1) * POLYNOMIAL);
            power += 1;
        }
        shifts
    };

    #[target_feature(enable = "sse4.2,pclmulqdq")]
    pub(super) fn append<const N: usize>(crc: u32, seed: [u64; N], bytes: &[u8]) -> u32 {
        let mut sum = u64::from(!crc);
        for word in seed {
            sum = _mm_crc32_u64(sum, word);
        }
        let (mut words, tail) = bytes.as_chunks::<8>();
        while words.len() >= 3 * WORDS_MIN {
            let count = (words.len() / 3).min(WORDS_MAX);
            let (mut second, mut third) = (0, 0);
            for ((a, b), c) in words[..count].iter().zip(&words[count..]).zip(&words[2 * count..]) {
                sum = _mm_crc32_u64(sum, u64::from_le_bytes(*a));
                second = _mm_crc32_u64(second, u64::from_le_bytes(*b));
                third = _mm_crc32_u64(third, u64::from_le_bytes(*c));
            }
            sum = _mm_crc32_u64(0, shifted(sum, 2 * count) ^ shifted(second, count)) ^ third;
            words = &words[3 * count..];
        }
        for word in words {
            sum = _mm_crc32_u64(sum, u64::from_le_bytes(*word));
        }
        let mut sum = sum as u32;
        for byte in tail {
            sum = _mm_crc32_u8(sum, *byte);
        }
        !sum
    }

    #[inline]
    #[target_feature(enable = "pclmulqdq")]
    fn shifted(remainder: u64, words: usize) -> u64 {
        let (value, factor) = (_mm_cvtsi64_si128(remainder as i64), _mm_cvtsi64_si128(SHIFTS[words].into()));
        _mm_cvtsi128_si64(_mm_clmulepi64_si128(value, factor, 0)) as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_length_and_alignment_has_the_checksum_of_the_library() {
        assert_eq!(append(0, b"123456789"), 0xE306_9283);
        let bytes: Vec<u8> =
            (0..1_100_000_u32).map(|n| (n.wrapping_mul(2_654_435_761) >> 13) as u8).collect();
        for length in (0..6400).chain([1 << 20]) {
            for start in 0..8 {
                let (bytes, crc) = (&bytes[start..][..length], (start as u32).wrapping_mul(0x9E37_79B9));
                let seed = [u64::MAX, 7, length as u64];
                assert_eq!(append(crc, bytes), crc32c::crc32c_append(crc, bytes), "{length} bytes");
                assert_eq!(append_seeded(crc, seed, bytes), by_library(crc, seed, bytes), "{length} bytes");
            }
        }
    }
}

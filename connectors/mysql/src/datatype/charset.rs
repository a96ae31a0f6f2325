//! The servers' character sets, and their conversion to UTF-8. Bytes without a character become U+FFFD.

use super::{multi_byte::MultiByte, single_byte as high};
use bytes::Bytes;
use levada_connector_api::Str;
use std::{fmt, sync::OnceLock};

/// A character set, as an index of the definitions.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Charset(usize);

#[derive(Clone, Copy)]
enum Scheme {
    Utf8,
    /// ASCII, and the characters of the bytes from 0x80.
    SingleByte(&'static str),
    /// ASCII with ten Swedish letters in place of symbols.
    Swedish,
    Utf16(fn([u8; 2]) -> u16),
    Utf32,
    MultiByte(MultiByte),
}

struct Definition {
    name: &'static str,
    max_bytes: u32,
    scheme: Scheme,
    /// Inclusive ranges of collation ids, of both servers.
    collations: &'static [(u64, u64)],
}

const fn set(name: &'static str, max_bytes: u32, scheme: Scheme, collations: &'static [(u64, u64)]) -> Definition {
    Definition { name, max_bytes, scheme, collations }
}

const fn single(name: &'static str, high: &'static str, collations: &'static [(u64, u64)]) -> Definition {
    set(name, 1, Scheme::SingleByte(high), collations)
}

const COUNT: usize = 41;
#[rustfmt::skip]
static DEFINITIONS: [Definition; COUNT] = [
    set("utf8mb4", 4, Scheme::Utf8, &[(45, 46), (224, 247), (255, 323), (608, 610), (2304, 2559)]),
    set("utf8mb3", 3, Scheme::Utf8, &[(33, 33), (76, 76), (83, 83), (192, 215), (223, 223), (576, 579), (2048, 2303)]),
    set("binary", 1, Scheme::Utf8, &[(63, 63)]),
    single("latin1", high::LATIN1, &[(5, 5), (8, 8), (15, 15), (31, 31), (47, 49), (94, 94)]),
    single("ascii", "", &[(11, 11), (65, 65)]),
    single("armscii8", high::ARMSCII8, &[(32, 32), (64, 64)]),
    single("cp1250", high::CP1250, &[(26, 26), (34, 34), (44, 44), (66, 66), (99, 99)]),
    single("cp1251", high::CP1251, &[(14, 14), (23, 23), (50, 52)]),
    single("cp1256", high::CP1256, &[(57, 57), (67, 67)]),
    single("cp1257", high::CP1257, &[(29, 29), (58, 59)]),
    single("cp850", high::CP850, &[(4, 4), (80, 80)]),
    single("cp852", high::CP852, &[(40, 40), (81, 81)]),
    single("cp866", high::CP866, &[(36, 36), (68, 68)]),
    single("dec8", high::DEC8, &[(3, 3), (69, 69)]),
    single("geostd8", high::GEOSTD8, &[(92, 93)]),
    single("greek", high::GREEK, &[(25, 25), (70, 70)]),
    single("hebrew", high::HEBREW, &[(16, 16), (71, 71)]),
    single("hp8", high::HP8, &[(6, 6), (72, 72)]),
    single("keybcs2", high::KEYBCS2, &[(37, 37), (73, 73)]),
    single("koi8r", high::KOI8R, &[(7, 7), (74, 74)]),
    single("koi8u", high::KOI8U, &[(22, 22), (75, 75)]),
    single("latin2", high::LATIN2, &[(2, 2), (9, 9), (21, 21), (27, 27), (77, 77)]),
    single("latin5", high::LATIN5, &[(30, 30), (78, 78)]),
    single("latin7", high::LATIN7, &[(20, 20), (41, 42), (79, 79)]),
    single("macce", high::MACCE, &[(38, 38), (43, 43)]),
    single("macroman", high::MACROMAN, &[(39, 39), (53, 53)]),
    single("tis620", high::TIS620, &[(18, 18), (89, 89)]),
    set("swe7", 1, Scheme::Swedish, &[(10, 10), (82, 82)]),
    set("ucs2", 2, Scheme::Utf16(u16::from_be_bytes), &[(35, 35), (90, 90), (128, 151), (159, 159), (640, 642), (2560, 2815)]),
    set("utf16", 4, Scheme::Utf16(u16::from_be_bytes), &[(54, 55), (101, 124), (672, 674), (2816, 3071)]),
    set("utf16le", 4, Scheme::Utf16(u16::from_le_bytes), &[(56, 56), (62, 62)]),
    set("utf32", 4, Scheme::Utf32, &[(60, 61), (160, 183), (736, 738), (3072, 3327)]),
    set("big5", 2, Scheme::MultiByte(MultiByte::Big5), &[(1, 1), (84, 84)]),
    set("cp932", 2, Scheme::MultiByte(MultiByte::Cp932), &[(95, 96)]),
    set("eucjpms", 3, Scheme::MultiByte(MultiByte::EucJpMs), &[(97, 98)]),
    set("euckr", 2, Scheme::MultiByte(MultiByte::EucKr), &[(19, 19), (85, 85)]),
    set("gb18030", 4, Scheme::MultiByte(MultiByte::Gb18030), &[(248, 250)]),
    set("gb2312", 2, Scheme::MultiByte(MultiByte::Gb2312), &[(24, 24), (86, 86)]),
    set("gbk", 2, Scheme::MultiByte(MultiByte::Gbk), &[(28, 28), (87, 87)]),
    set("sjis", 2, Scheme::MultiByte(MultiByte::Sjis), &[(13, 13), (88, 88)]),
    set("ujis", 3, Scheme::MultiByte(MultiByte::Ujis), &[(12, 12), (91, 91)]),
];
/// The single-byte tables as arrays, built on first use.
static TABLES: [OnceLock<Box<[char]>>; COUNT] = [const { OnceLock::new() }; COUNT];

impl Charset {
    pub(crate) const UTF8: Self = Self(0);
    pub(crate) const BINARY: Self = Self(2);
    /// It decodes as UTF-8. A codec rejects it.
    pub(crate) const UNKNOWN: Self = Self(COUNT);

    pub(crate) fn of_collation(id: u64) -> Self {
        // MariaDB numbers the NO PAD variant of a collation 1,024 higher.
        let id = if (1024..2048).contains(&id) { id - 1024 } else { id };
        let has = |set: &Definition| set.collations.iter().any(|(first, last)| (*first..=*last).contains(&id));
        DEFINITIONS.iter().position(has).map_or(Self::UNKNOWN, Self)
    }

    pub(crate) fn named(name: &str) -> Self {
        let name = if name == "utf8" { "utf8mb3" } else { name };
        DEFINITIONS.iter().position(|set| set.name == name).map_or(Self::UNKNOWN, Self)
    }

    pub(crate) fn name(self) -> &'static str {
        DEFINITIONS.get(self.0).map_or("unknown", |set| set.name)
    }

    /// The length of the longest character.
    pub(super) fn max_bytes(self) -> u32 {
        DEFINITIONS.get(self.0).map_or(1, |set| set.max_bytes)
    }

    /// Shares the bytes if they are the same in UTF-8.
    #[inline]
    pub(crate) fn decode(self, bytes: Bytes) -> Str {
        let scheme = DEFINITIONS.get(self.0).map_or(Scheme::Utf8, |set| set.scheme);
        let may_be_same = match scheme {
            Scheme::Utf8 => true,
            Scheme::SingleByte(_) | Scheme::MultiByte(_) => bytes.is_ascii(),
            Scheme::Swedish | Scheme::Utf16(_) | Scheme::Utf32 => false,
        };
        if may_be_same { Str::from_utf8(bytes) } else { Err(bytes) }
            .unwrap_or_else(|bytes| self.convert(scheme, &bytes).into())
    }

    fn convert(self, scheme: Scheme, bytes: &[u8]) -> String {
        const NONE: char = char::REPLACEMENT_CHARACTER;
        match scheme {
            Scheme::Utf8 => String::from_utf8_lossy(bytes).into_owned(),
            Scheme::SingleByte(high) => {
                let table = TABLES[self.0].get_or_init(|| ('\0'..='\x7f').chain(high.chars()).collect());
                let mut text = String::with_capacity(bytes.len() + bytes.len() / 4 + 2);
                text.extend(bytes.iter().map(|byte| table.get(usize::from(*byte)).unwrap_or(&NONE)));
                text
            }
            Scheme::Swedish => {
                let letter =
                    |byte: u8| b"@[\\]^`{|}~".iter().zip("ÉÄÖÅÜéäöåü".chars()).find(|(code, _)| **code == byte);
                let plain = |byte: u8| if byte < 0x7f { char::from(byte) } else { NONE };
                bytes.iter().map(|byte| letter(*byte).map_or_else(|| plain(*byte), |(_, letter)| letter)).collect()
            }
            Scheme::Utf16(unit) => {
                let units = bytes.chunks(2).map(|pair| pair.try_into().map_or(NONE as u16, unit));
                char::decode_utf16(units).map(|decoded| decoded.unwrap_or(NONE)).collect()
            }
            Scheme::Utf32 => {
                let decode = |four: &[u8]| char::from_u32(u32::from_be_bytes(four.try_into().ok()?));
                bytes.chunks(4).map(|four| decode(four).unwrap_or(NONE)).collect()
            }
            Scheme::MultiByte(set) => set.decode(bytes),
        }
    }
}

impl fmt::Debug for Charset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

//! The text forms of numbers and times.

use std::cmp::Ordering;

const DAY_S: i64 = 86_400;
const SECOND_NS: i64 = 1_000_000_000;

/// Orders texts as `Ord` does. Most have one byte, for which its call of `memcmp` takes several times as long.
pub(crate) fn compare(left: &[u8], right: &[u8]) -> Ordering {
    left.first().cmp(&right.first()).then_with(|| left.iter().cmp(right))
}

/// Reads an integer with an optional minus sign and any leading zeros.
pub fn read_int(text: &[u8]) -> Option<i64> {
    match text {
        [b'-', digits @ ..] => read_count(digits).map(|count| -(count as i64)),
        digits => read_count(digits).map(|count| count as i64),
    }
}

/// Reads digits, up to the value `i64::MAX`.
pub(crate) fn read_count(text: &[u8]) -> Option<u64> {
    let add = |sum: i64, digit: &u8| {
        digit.is_ascii_digit().then(|| sum.checked_mul(10)?.checked_add(i64::from(digit - b'0')))?
    };
    text.iter().try_fold(0, add).filter(|_| !text.is_empty()).map(|count| count as u64)
}

/// Returns whether the text is a decimal number: an optional minus sign, digits, and at most one point.
pub(crate) fn is_decimal(text: &[u8]) -> bool {
    let text = text.strip_prefix(b"-").unwrap_or(text);
    let digits = text.iter().filter(|byte| byte.is_ascii_digit()).count();
    digits > 0 && (digits == text.len() || (digits + 1 == text.len() && text.contains(&b'.')))
}

/// Reads `YYYYMMDD`, and returns year, month and day.
pub fn read_date(text: &[u8]) -> Option<(u16, u8, u8)> {
    let all = read_count(text).filter(|_| text.len() == 8)?;
    let (year, month, day) = (all / 10_000, all / 100 % 100, all % 100);
    let days = match month {
        2 => 28 + u64::from(year % 4 == 0 && (year % 100 != 0 || year % 400 == 0)),
        4 | 6 | 9 | 11 => 30,
        1..=12 => 31,
        _ => 0,
    };
    (year > 0 && (1..=days).contains(&day)).then_some((year as u16, month as u8, day as u8))
}

/// Reads `HH:MM:SS` with up to twelve decimals, and returns hour, minute, second and nanosecond. The second may be 60.
pub(crate) fn read_time(text: &[u8]) -> Option<(u8, u8, u8, u32)> {
    let &[h, hh, b':', m, mm, b':', s, ss, ref rest @ ..] = text else { return None };
    let two = |digits: [u8; 2], most| read_count(&digits).filter(|value| *value <= most).map(|it| it as u8);
    let nanosecond = match rest {
        [] => 0,
        [b'.', digits @ ..] if digits.len() <= 12 => {
            read_count(digits)? * 10_u64.pow(12 - digits.len() as u32) / 1000
        }
        _ => return None,
    };
    Some((two([h, hh], 23)?, two([m, mm], 59)?, two([s, ss], 60)?, nanosecond as u32))
}

/// A time in UTC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timestamp {
    /// Year, month and day.
    pub date: (u16, u8, u8),
    /// Hour, minute, second and nanosecond. A leap second is 60.
    pub time: (u8, u8, u8, u32),
}

impl Timestamp {
    /// Reads `YYYYMMDD-HH:MM:SS`, with or without decimals.
    pub fn read(text: &[u8]) -> Option<Self> {
        let (date, rest) = text.split_at_checked(8)?;
        Some(Self { date: read_date(date)?, time: read_time(rest.strip_prefix(b"-")?)? })
    }

    /// Converts nanoseconds since the Unix epoch.
    pub fn from_unix_ns(time_ns: i64) -> Self {
        let (seconds, nanosecond) = (time_ns.div_euclid(SECOND_NS), time_ns.rem_euclid(SECOND_NS));
        let (days, second) = (seconds.div_euclid(DAY_S), seconds.rem_euclid(DAY_S));
        // The estimate is at most two years too late.
        let mut year = 1971 + days.div_euclid(365);
        while days_until(year, 1) > days {
            year -= 1;
        }
        let mut month = ((days - days_until(year, 1)) / 31 + 2).min(12);
        if days_until(year, month) > days {
            month -= 1;
        }
        Self {
            date: (year as u16, month as u8, (days - days_until(year, month) + 1) as u8),
            time: ((second / 3600) as u8, (second / 60 % 60) as u8, (second % 60) as u8, nanosecond as u32),
        }
    }

    /// Returns nanoseconds since the Unix epoch, limited to the range of `i64`.
    pub fn unix_ns(self) -> i64 {
        let Self { date: (year, month, day), time: (hour, minute, second, nanosecond) } = self;
        let days = days_until(year.into(), month.into()) + i64::from(day) - 1;
        let seconds = days * DAY_S + i64::from(hour) * 3600 + i64::from(minute) * 60 + i64::from(second);
        seconds.saturating_mul(SECOND_NS).saturating_add(nanosecond.into())
    }

    /// Returns how many bytes of `text` are sent. All versions of FIX accept milliseconds.
    pub fn width(has_microseconds: bool) -> usize {
        if has_microseconds { 24 } else { 21 }
    }

    /// Returns the text with microseconds.
    pub fn text(self) -> [u8; 24] {
        let Self { date: (year, month, day), time: (hour, minute, second, nanosecond) } = self;
        let mut text = *b"00000000-00:00:00.000000";
        let date = u32::from(year) * 10_000 + u32::from(month) * 100 + u32::from(day);
        let parts = [(0..8, date), (9..11, hour.into()), (12..14, minute.into()), (15..17, second.into())];
        for (place, mut value) in parts.into_iter().chain([(18..24, nanosecond / 1000)]) {
            for digit in text[place].iter_mut().rev() {
                (*digit, value) = (b'0' + (value % 10) as u8, value / 10);
            }
        }
        text
    }
}

/// Returns the days from the Unix epoch to the first day of a month.
fn days_until(year: i64, month: i64) -> i64 {
    const BEFORE: [i64; 12] = [0, 31, 59, 90, 120, 151, 181, 212, 243, 273, 304, 334];
    let leap_years = |until: i64| until / 4 - until / 100 + until / 400;
    let leap_days = leap_years(year - i64::from(month <= 2)) - leap_years(1969);
    (year - 1970) * 365 + leap_days + BEFORE[month as usize - 1]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_day_of_two_centuries_has_one_valid_text() {
        let mut before = [0; 24];
        for day in 0..73_000 {
            let time_ns = (day * DAY_S + 86_399) * SECOND_NS + 123_456_000;
            let text = Timestamp::from_unix_ns(time_ns).text();
            assert_eq!(Timestamp::read(&text).map(Timestamp::unix_ns), Some(time_ns));
            assert!(text > before);
            before = text;
        }
        assert_eq!(&Timestamp::from_unix_ns(1_709_210_096 * SECOND_NS).text(), b"20240229-12:34:56.000000");
    }

    #[test]
    fn numbers_have_no_plus_sign_exponent_or_space() {
        for good in ["0", "-0", "007", "1.", ".5", "-12.50"] {
            assert!(is_decimal(good.as_bytes()), "{good}");
        }
        for bad in ["", "-", ".", "+1", "1e3", "1.2.3", " 1", "1,5", "NaN"] {
            assert!(!is_decimal(bad.as_bytes()) && read_int(bad.as_bytes()).is_none(), "{bad}");
        }
        assert_eq!((read_int(b"-007"), read_int(b"9223372036854775808")), (Some(-7), None));
    }
}

//! Days, weeks, months and years in a time zone.

use std::ops::Range;

use jiff::tz::TimeZone;
use jiff::{Timestamp, ToSpan};

use crate::Time;

const DAY_MS: i64 = 86_400_000;

#[derive(Clone, Copy, Debug)]
pub(super) enum Period {
    Day,
    Week,
    Month,
    Year,
}

impl Period {
    pub(super) fn plural(self) -> &'static str {
        match self {
            Self::Day => "days",
            Self::Week => "weeks",
            Self::Month => "months",
            Self::Year => "years",
        }
    }
}

pub(super) struct Periods {
    period: Period,
    zone: TimeZone,
    /// The last answer, which most events share.
    last: Range<Time>,
}

impl Periods {
    pub(super) fn new(period: Period, zone: &str) -> Result<Self, jiff::Error> {
        Ok(Self {
            period,
            zone: match zone {
                "UTC" => TimeZone::UTC,
                name => TimeZone::get(name)?,
            },
            last: Time::MIN..Time::MIN,
        })
    }

    /// The period that holds a time. Beyond the years -9999 to 9999 that is a day in UTC.
    pub(super) fn around(&mut self, time: Time) -> Range<Time> {
        if !self.last.contains(&time) {
            let midnight = time.plus(-time.as_millis().rem_euclid(DAY_MS));
            self.last = self.find(time).unwrap_or(midnight..midnight.plus(DAY_MS));
        }
        self.last.clone()
    }

    fn find(&self, time: Time) -> Result<Range<Time>, jiff::Error> {
        let moment = Timestamp::from_millisecond(time.as_millis())?;
        let day = self.zone.to_datetime(moment).date();
        let (first, length) = match self.period {
            Period::Day => (day, 1.day()),
            Period::Week => {
                let since_monday = day.weekday().to_monday_zero_offset().days();
                (day.checked_sub(since_monday)?, 1.week())
            }
            Period::Month => (day.first_of_month(), 1.month()),
            Period::Year => (day.first_of_year(), 1.year()),
        };
        let [start, end] = [first, first.checked_add(length)?].map(|day| {
            let midnight = self.zone.to_timestamp(day.into())?;
            Ok::<_, jiff::Error>(Time::from_millis(midnight.as_millisecond()))
        });
        Ok(start?..end?)
    }
}

//! Sorting and filtering of range results.

use std::ops::RangeInclusive;

use super::{InvalidRequest, request::or_zero};
use crate::{
    machine::{KeyRange, Page, Query, Selection, Selector, SortBy},
    proto::etcdserverpb::{
        RangeRequest,
        range_request::{SortOrder, SortTarget},
    },
    types::Revision,
};

/// etcd's message for an unknown order or target.
const INVALID_SORT: &str = "invalid sort option";

/// Sorting, filtering and limiting of a page before it is returned. The default changes nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PostProcessing {
    selection: Selection,
    /// Maximum number of keys to return; 0 for all.
    pub(super) limit: u64,
    /// Omit the values from the response.
    strip_values: bool,
}

impl PostProcessing {
    /// Parses the post-processing of a request.
    pub fn of(request: &RangeRequest) -> Result<PostProcessing, InvalidRequest> {
        let order = SortOrder::try_from(request.sort_order)
            .map_err(|_| InvalidRequest::InvalidField(INVALID_SORT))?;
        let selection = Selection {
            sort_by: sort_by(request.sort_target)?,
            // The default order is ascending, as in etcd.
            is_descending: order == SortOrder::Descend,
            created: bounds(request.min_create_revision, request.max_create_revision),
            modified: bounds(request.min_mod_revision, request.max_mod_revision),
        };
        Ok(PostProcessing {
            selection,
            limit: or_zero(request.limit),
            strip_values: request.keys_only,
        })
    }

    /// Returns true if the limit applies only after all keys of the range were read.
    pub fn needs_all(&self) -> bool {
        self.selection != Selection::default()
    }

    /// Returns true if values must be read even if the response omits them.
    pub fn needs_values(&self) -> bool {
        self.selection.sort_by == SortBy::Value
    }

    /// Sorts, filters and limits a page. Errors: the page does not contain the whole range.
    pub fn apply(&self, page: Page) -> Result<Page, InvalidRequest> {
        if !self.needs_all() {
            return Ok(page);
        }
        if page.more {
            return Err(InvalidRequest::TooManyKeys);
        }
        let query = self.limited(Query::of(KeyRange::all()));
        let mut selector = Selector::new(&self.selection, &query, usize::MAX);
        let added = page.kvs.into_iter().try_for_each(|kv| selector.add(kv));
        let selected = added.and_then(|()| selector.finish());
        Ok(Page {
            count: page.count,
            ..selected.map_err(|_| InvalidRequest::TooManyKeys)?
        })
    }

    /// Leaves the work to the reader of the keys, which needs no room for all of them. Returns what it has to do instead of
    /// `query`; `None` if there is nothing to sort or filter.
    pub(crate) fn delegate(&mut self, query: &Query) -> Option<(Query, Selection)> {
        let post = self.needs_all().then(|| std::mem::take(self))?;
        Some((post.limited(query.clone()), post.selection))
    }

    fn limited(&self, query: Query) -> Query {
        Query {
            limit: self.limit,
            keys_only: self.strip_values,
            ..query
        }
    }
}

fn sort_by(target: i32) -> Result<SortBy, InvalidRequest> {
    match SortTarget::try_from(target) {
        Ok(SortTarget::Key) => Ok(SortBy::Key),
        Ok(SortTarget::Version) => Ok(SortBy::Version),
        Ok(SortTarget::Create) => Ok(SortBy::CreateRevision),
        Ok(SortTarget::Mod) => Ok(SortBy::ModRevision),
        Ok(SortTarget::Value) => Ok(SortBy::Value),
        Err(_) => Err(InvalidRequest::InvalidField(INVALID_SORT)),
    }
}

/// The revisions from `least` to `most`. A bound of 0 is absent, and every revision is above a negative one.
fn bounds(least: i64, most: i64) -> RangeInclusive<Revision> {
    let most = match most {
        0 => Revision::MAX,
        // No key has the revision 0.
        most => or_zero(most),
    };
    or_zero(least)..=most
}

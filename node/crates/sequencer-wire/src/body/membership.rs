//! List of members, as a value without allocation.
//!
//! ```text
//! 0 next id u32 | 4 count u32 | then for each member: 0 id u32 | 4 role u8 | 5 three bytes 0 | 8 data UUID 16 bytes
//! ```

use super::layout::{BodyError, FieldLayout, Given, Layout, Shape, Source, Value, ValueError, number};
use crate::bytes::{put, sixteen_at, u32_at};
use crate::{FrameKind, NodeId};

/// Maximum number of members in a cluster, learners included.
pub const MEMBERS_MAX: usize = 16;
/// Maximum number of voters. More voters would only make each commit slower; arrays on the hot path have this size.
pub const VOTERS_MAX: usize = 9;
/// Size of one member in a frame, in bytes.
pub(crate) const MEMBER_BYTES: usize = 24;

/// Whether a member counts for elections and commits.
#[repr(u8)]
#[derive(Copy, Clone, Debug, PartialEq, Eq, Hash, Default)]
pub enum MemberRole {
    /// The member votes, and its acknowledgements count for commits.
    #[default]
    Voter = 0,
    /// The member follows the log, but does not vote and does not count.
    Learner = 1,
}

impl MemberRole {
    /// Returns the name for logs, metrics and documents.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            MemberRole::Voter => "voter",
            MemberRole::Learner => "learner",
        }
    }
}

/// Member of the cluster.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Default)]
pub struct Member {
    /// Id of the member, above 0.
    pub id: NodeId,
    /// Whether the member votes.
    pub role: MemberRole,
    /// UUID of the member's data; zeros if it is not known.
    pub data: [u8; 16],
}

/// List of up to `MEMBERS_MAX` members.
///
/// Invariant: ids are strictly ascending.
#[derive(Copy, Clone)]
pub struct Members {
    members: [Member; MEMBERS_MAX],
    len: usize,
}

impl Members {
    /// Creates an empty list.
    #[must_use]
    pub const fn new() -> Members {
        let unused = Member { id: NodeId(0), role: MemberRole::Voter, data: [0; 16] };
        Members { members: [unused; MEMBERS_MAX], len: 0 }
    }

    /// Returns the members, ordered by id.
    #[must_use]
    pub fn as_slice(&self) -> &[Member] {
        &self.members[..self.len]
    }

    /// Returns the number of members.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.len
    }

    /// Returns whether the list is empty.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns the member with this id.
    #[must_use]
    pub fn get(&self, id: NodeId) -> Option<&Member> {
        self.as_slice().iter().find(|member| member.id == id)
    }

    /// Returns the number of voters.
    #[must_use]
    pub fn voters(&self) -> usize {
        self.as_slice().iter().filter(|member| member.role == MemberRole::Voter).count()
    }

    /// Appends a member.
    ///
    /// # Panics
    /// If the list is full, or the id is not above the last one.
    pub fn push(&mut self, member: Member) {
        assert!(self.len < MEMBERS_MAX, "a cluster has at most {MEMBERS_MAX} members");
        let follows = self.as_slice().last().is_none_or(|last| last.id < member.id);
        assert!(follows && member.id > NodeId(0), "{member:?} does not follow {:?}", self.as_slice());
        self.members[self.len] = member;
        self.len += 1;
    }
}

impl Default for Members {
    fn default() -> Members {
        Members::new()
    }
}

impl PartialEq for Members {
    fn eq(&self, other: &Members) -> bool {
        self.as_slice() == other.as_slice()
    }
}

impl Eq for Members {}

impl std::fmt::Debug for Members {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(self.as_slice()).finish()
    }
}

/// Membership of the cluster.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Default)]
pub struct Membership {
    /// Next id for a new member. Neither this id nor a higher one has ever been used.
    pub next_id: NodeId,
    /// Current members.
    pub members: Members,
}

impl<'a> Layout<'a> for Membership {
    const FIXED: usize = 8;
    const VARIES: bool = true;

    fn read(source: &Source<'a>) -> Result<Self, BodyError> {
        let (next_id, count) = (NodeId(u32_at(source.bytes, 0)), u32_at(source.bytes, 4) as usize);
        source.require((1..=MEMBERS_MAX).contains(&count), "count", count as u64)?;
        source.exactly(Self::FIXED + count * MEMBER_BYTES)?;
        let mut members = Members::new();
        let mut last = NodeId(0);
        for (index, bytes) in source.bytes[Self::FIXED..].as_chunks::<MEMBER_BYTES>().0.iter().enumerate() {
            let id = NodeId(u32_at(bytes, 0));
            source.require(id > last && id < next_id, "member id", u64::from(id.0))?;
            last = id;
            let role = match bytes[4] {
                0 => MemberRole::Voter,
                1 => MemberRole::Learner,
                other => return Err(source.wrong("role", u64::from(other))),
            };
            source.zeros(Self::FIXED + index * MEMBER_BYTES + 5, 3)?;
            members.push(Member { id, role, data: sixteen_at(bytes, 8) });
        }
        let voters = members.voters();
        source.require((1..=VOTERS_MAX).contains(&voters), "voters", voters as u64)?;
        Ok(Membership { next_id, members })
    }

    fn size(&self) -> usize {
        Self::FIXED + self.members.len() * MEMBER_BYTES
    }

    fn write(&self, into: &mut [u8]) {
        put(into, 0, self.next_id.0.to_le_bytes());
        put(into, 4, (self.members.len() as u32).to_le_bytes());
        let places = into[Self::FIXED..].as_chunks_mut::<MEMBER_BYTES>().0.iter_mut();
        for (member, into) in self.members.as_slice().iter().zip(places) {
            put(into, 0, member.id.0.to_le_bytes());
            put(into, 4, [member.role as u8, 0, 0, 0]);
            put(into, 8, member.data);
        }
    }

    fn list(&self, into: &mut Vec<(&'static str, Value<'a>)>) {
        into.push(("next_id", Value::Number(u64::from(self.next_id.0))));
        into.push(("members", Value::Members(self.members)));
    }

    fn make(kind: FrameKind, given: Given<'_, 'a>) -> Result<Self, ValueError> {
        let field = "members";
        let next_id = u32::try_from(number(kind, given, "next_id")?);
        let next_id = next_id.map_err(|_| ValueError { kind, field: "next_id", problem: "is too large" })?;
        match given(field) {
            Some(Value::Members(members)) => Ok(Membership { next_id: NodeId(next_id), members }),
            _ => Err(ValueError { kind, field, problem: "is not a list of members" }),
        }
    }

    fn describe(into: &mut Vec<FieldLayout>) {
        let field =
            |name, at, bytes, shape, about| FieldLayout { name, at, bytes, shape, not_zero: None, about };
        into.extend([
            field("next_id", 0, 4, Shape::Number, " No member ever had this id or a higher one."),
            field("count", 4, 4, Shape::Number, " Number of members: 1 to 16, of which 1 to 9 are voters."),
            field("members", 8, 0, Shape::Members, " Members, ordered by id."),
        ]);
    }
}

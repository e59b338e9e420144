//! Tags that the session layer reads or writes. Each constant has the name of its field.

#![allow(missing_docs)]

pub const BEGIN_SEQ_NO: u32 = 7;
pub const BEGIN_STRING: u32 = 8;
pub const BODY_LENGTH: u32 = 9;
pub const CHECK_SUM: u32 = 10;
pub const CL_ORD_ID: u32 = 11;
pub const END_SEQ_NO: u32 = 16;
pub const MSG_SEQ_NUM: u32 = 34;
pub const MSG_TYPE: u32 = 35;
pub const NEW_SEQ_NO: u32 = 36;
pub const POSS_DUP_FLAG: u32 = 43;
pub const REF_SEQ_NUM: u32 = 45;
pub const SENDER_COMP_ID: u32 = 49;
pub const SENDER_SUB_ID: u32 = 50;
pub const SENDING_TIME: u32 = 52;
pub const TARGET_COMP_ID: u32 = 56;
pub const TARGET_SUB_ID: u32 = 57;
pub const TEXT: u32 = 58;
pub const RAW_DATA: u32 = 96;
pub const ENCRYPT_METHOD: u32 = 98;
pub const HEART_BT_INT: u32 = 108;
pub const TEST_REQ_ID: u32 = 112;
pub const ORIG_SENDING_TIME: u32 = 122;
pub const GAP_FILL_FLAG: u32 = 123;
pub const RESET_SEQ_NUM_FLAG: u32 = 141;
pub const REF_TAG_ID: u32 = 371;
pub const REF_MSG_TYPE: u32 = 372;
pub const SESSION_REJECT_REASON: u32 = 373;
pub const BUSINESS_REJECT_REF_ID: u32 = 379;
pub const BUSINESS_REJECT_REASON: u32 = 380;
pub const USERNAME: u32 = 553;
pub const PASSWORD: u32 = 554;
pub const NEXT_EXPECTED_MSG_SEQ_NUM: u32 = 789;
pub const NEW_PASSWORD: u32 = 925;
pub const APPL_VER_ID: u32 = 1128;
pub const DEFAULT_APPL_VER_ID: u32 = 1137;
pub const ENCRYPTED_NEW_PASSWORD: u32 = 1404;

/// The fields that only the session layer may write.
pub const ENVELOPE: [u32; 10] = [
    BEGIN_STRING,
    BODY_LENGTH,
    MSG_TYPE,
    MSG_SEQ_NUM,
    SENDER_COMP_ID,
    TARGET_COMP_ID,
    SENDING_TIME,
    POSS_DUP_FLAG,
    ORIG_SENDING_TIME,
    CHECK_SUM,
];

/// SecureData, RawData, Password, NewPassword, EncryptedPassword and EncryptedNewPassword.
pub const SECRETS: [u32; 6] = [91, RAW_DATA, PASSWORD, NEW_PASSWORD, 1402, ENCRYPTED_NEW_PASSWORD];

/// Pairs of routing fields that a reply exchanges: sub ids, location ids, and the third party with its two.
pub const MIRRORED: [(u32, u32); 5] = [(50, 57), (142, 143), (115, 128), (116, 129), (144, 145)];
